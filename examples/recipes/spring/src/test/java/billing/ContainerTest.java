package billing;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.RepeatedTest;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;
import org.testcontainers.kafka.KafkaContainer;

/** A test that starts a container for each of its methods. */
@Testcontainers
class ContainerTest {
  // The only line that has changed.
  @Container KafkaContainer kafka = new tidings.TidingsContainer("apache/kafka:4.4.0");

  @RepeatedTest(2)
  void firstPaymentHasOffsetZero() throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", kafka.getBootstrapServers());
    var text = new StringSerializer();
    try (var producer = new KafkaProducer<>(settings, text, text)) {
      assertEquals(0, producer.send(new ProducerRecord<>("payments", 0, "a", "b")).get().offset());
    }
  }
}
