import java.time.Duration;
import java.util.HashSet;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** What tests/support/clients/round_trips.py is in Python. */
public class RoundTrips {
    public static void main(String[] arguments) {
        String topic = arguments[1];
        int partitions = Integer.parseInt(arguments[2]);
        long timeoutNs = (long) (Double.parseDouble(arguments[3]) * 1e9);
        Map<String, Object> config = Map.of(
                "bootstrap.servers", arguments[0], "auto.offset.reset", "earliest", "enable.metrics.push", false);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(IntStream.range(0, partitions).mapToObj(number -> new TopicPartition(topic, number)).toList());
            for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
                String line = input.nextLine();
                for (int partition = 0; partition < partitions; partition++) {
                    producer.send(new ProducerRecord<>(topic, partition, null, line));
                }
                Set<Integer> returned = new HashSet<>();
                long start = System.nanoTime();
                while (returned.size() < partitions && System.nanoTime() - start < timeoutNs) {
                    for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(100))) {
                        if (record.value().equals(line)) {
                            returned.add(record.partition());
                        }
                    }
                }
                System.out.println(returned.size());
            }
        }
    }
}
