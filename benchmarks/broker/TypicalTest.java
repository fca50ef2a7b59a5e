import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs a typical test on each topic, and prints the duration of each step in seconds.
 *
 * <p>Arguments: ADDRESS RECORDS TOPIC...
 */
public class TypicalTest {
    public static void main(String[] arguments) throws Exception {
        for (String topic : List.of(arguments).subList(2, arguments.length)) {
            run(arguments[0], Integer.parseInt(arguments[1]), topic);
        }
    }

    static void run(String address, int count, String topic) throws Exception {
        Map<String, Object> configs = Map.of("bootstrap.servers", address);
        long started = System.nanoTime();
        try (Admin admin = Admin.create(configs)) {
            NewTopic newTopic = new NewTopic(topic, Optional.of(1), Optional.empty());
            admin.createTopics(List.of(newTopic)).all().get();
        }
        started = lap(started);
        StringSerializer serializer = new StringSerializer();
        try (var producer = new KafkaProducer<>(configs, serializer, serializer)) {
            for (int number = 0; number < count; number++) {
                producer.send(new ProducerRecord<>(topic, "value"));
            }
        }
        started = lap(started);
        Map<String, Object> consumerConfigs =
            Map.of("bootstrap.servers", address, "group.id", topic, "auto.offset.reset", "earliest");
        StringDeserializer deserializer = new StringDeserializer();
        try (var consumer = new KafkaConsumer<>(consumerConfigs, deserializer, deserializer)) {
            consumer.subscribe(List.of(topic));
            for (int received = 0; received < count; ) {
                received += consumer.poll(Duration.ofMillis(100)).count();
            }
            started = lap(started);
        }
        lap(started);
        System.out.println();
    }

    static long lap(long started) {
        long now = System.nanoTime();
        System.out.print((now - started) / 1e9 + " ");
        return now;
    }
}
