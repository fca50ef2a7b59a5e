package billing;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.kafka.autoconfigure.KafkaAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import tidings.EmbeddedKafka; // The only line that has changed.

/** A test that injects the embedded broker, and expects it to be empty. */
@SpringBootTest(classes = KafkaAutoConfiguration.class)
@EmbeddedKafka(
    topics = "refunds",
    partitions = 3,
    brokerProperties = {"log.dir=unused", "message.max.bytes=999"})
class EmbeddedBrokerTest {
  @Autowired EmbeddedKafkaBroker broker;
  @Autowired KafkaTemplate<String, String> kafka;

  @Test
  void brokerHasTheSettingsOfTheAnnotation() {
    assertEquals(3, kafka.partitionsFor("unlisted").size());
    assertThrows(Exception.class, () -> kafka.send("unlisted", "x".repeat(2000)).get());
  }

  @Test
  void firstRefundHasOffsetZero() {
    var settings = KafkaTestUtils.consumerProps(broker, "test", false);
    try (var consumer = new DefaultKafkaConsumerFactory<Integer, String>(settings).createConsumer()) {
      broker.consumeFromAnEmbeddedTopic(consumer, "refunds");
      kafka.send("refunds", "apples");
      assertEquals(0, KafkaTestUtils.getSingleRecord(consumer, "refunds").offset());
    }
  }
}

/** The same test once more, in a class of its own. */
class SecondEmbeddedBrokerTest extends EmbeddedBrokerTest {}
