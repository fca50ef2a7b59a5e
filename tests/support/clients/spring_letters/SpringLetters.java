import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.ListenerExecutionFailedException;

/** Lets each group fail the first records of a topic. Arguments: BROKER TOPIC COUNT GROUP... */
public class SpringLetters {
  public static void main(String[] arguments) {
    var producers =
        new DefaultKafkaProducerFactory<>(
            Map.<String, Object>of("bootstrap.servers", arguments[0]),
            new StringSerializer(),
            new StringSerializer());
    var template = new KafkaTemplate<>(producers);
    var recoverer = new DeadLetterPublishingRecoverer(template);
    recoverer.setFailIfSendResultIsError(false); // It would wait for each letter.
    for (String group : List.of(arguments).subList(3, arguments.length)) {
      Map<String, Object> settings =
          Map.of(
              "bootstrap.servers", arguments[0],
              "group.id", group,
              "auto.offset.reset", "earliest");
      var text = new StringDeserializer();
      try (var consumer = new KafkaConsumer<>(settings, text, text)) {
        consumer.subscribe(List.of(arguments[1]));
        for (int left = Integer.parseInt(arguments[2]); left > 0; ) {
          for (var record : consumer.poll(Duration.ofSeconds(1))) {
            var cause = new IllegalStateException("no stock");
            recoverer.accept(record, new ListenerExecutionFailedException("Failed", group, cause));
            left--;
          }
        }
      }
    }
    template.flush();
    producers.destroy();
  }
}
