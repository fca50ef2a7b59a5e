import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Reads the first records of a topic, and prints how many came from each partition.
 *
 * <p>Arguments: BOOTSTRAP TOPIC PARTITIONS RECORDS FETCH_MAX_BYTES MAX_PARTITION_FETCH_BYTES
 */
public class BacklogReader {
    public static void main(String[] arguments) {
        Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", arguments[0]);
        config.put("auto.offset.reset", "earliest");
        config.put("enable.metrics.push", false);
        config.put("fetch.max.bytes", arguments[4]);
        config.put("max.partition.fetch.bytes", arguments[5]);
        int[] counts = new int[Integer.parseInt(arguments[2])];
        List<TopicPartition> partitions =
                IntStream.range(0, counts.length).mapToObj(number -> new TopicPartition(arguments[1], number)).toList();
        try (KafkaConsumer<byte[], byte[]> consumer =
                new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(partitions);
            int remaining = Integer.parseInt(arguments[3]);
            while (remaining > 0) {
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(200))) {
                    counts[record.partition()] += remaining-- > 0 ? 1 : 0;
                }
            }
        }
        System.out.println(Arrays.toString(counts));
    }
}
