import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The Java clients of grid_clients.py. Arguments: a file with one value per line, and the number of partitions.
 *
 * <p>For each input line, "produce|consume ADDRESS TOPIC COUNT [CONFIG=VALUE ...]", it prints the elapsed seconds or an
 * error.
 */
public class GridClient {
    private static final Duration TIMEOUT = Duration.ofSeconds(120);

    private static List<byte[]> values;
    private static int partitionCount;

    public static void main(String[] arguments) throws Exception {
        values = Files.readAllLines(Path.of(arguments[0])).stream().map(String::getBytes).toList();
        partitionCount = Integer.parseInt(arguments[1]);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            Properties configs = new Properties();
            configs.put("bootstrap.servers", words[1]);
            configs.put("enable.metrics.push", "false");
            for (int index = 4; index < words.length; index++) {
                String[] config = words[index].split("=");
                configs.put(config[0], config[1]);
            }
            int count = Integer.parseInt(words[3]);
            try {
                if (words[0].equals("produce")) {
                    produce(configs, words[2], count);
                } else {
                    consume(configs, words[2], count);
                }
            } catch (Exception error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
    }

    private static void produce(Properties configs, String topic, int count) throws Exception {
        AtomicReference<Exception> failure = new AtomicReference<>();
        ByteArraySerializer serializer = new ByteArraySerializer();
        double elapsed;
        try (KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(configs, serializer, serializer)) {
            for (int partition = 0; partition < partitionCount; partition++) {
                producer.send(new ProducerRecord<>(topic, partition, null, values.get(0)));
            }
            producer.flush();
            long started = System.nanoTime();
            for (int number = 0; number < count; number++) {
                producer.send(
                    new ProducerRecord<>(topic, values.get(number % values.size())),
                    (metadata, error) -> failure.compareAndSet(null, error));
            }
            producer.flush();
            elapsed = (System.nanoTime() - started) / 1e9;
        }
        if (failure.get() != null) {
            throw failure.get();
        }
        System.out.println(elapsed);
    }

    private static void consume(Properties configs, String topic, int count) {
        List<TopicPartition> partitions =
            IntStream.range(0, partitionCount).mapToObj(number -> new TopicPartition(topic, number)).toList();
        // Closing waits for the last fetch.
        configs.put("fetch.max.wait.ms", "10");
        ByteArrayDeserializer deserializer = new ByteArrayDeserializer();
        double elapsed;
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(configs, deserializer, deserializer)) {
            consumer.endOffsets(partitions);
            long started = System.nanoTime();
            consumer.assign(partitions);
            partitions.forEach(partition -> consumer.seek(partition, 0));
            while (count > 0) {
                count -= consumer.poll(Duration.ofSeconds(1)).count();
                if (System.nanoTime() - started > TIMEOUT.toNanos()) {
                    throw new IllegalStateException(count + " records did not arrive");
                }
            }
            elapsed = (System.nanoTime() - started) / 1e9;
        }
        System.out.println(elapsed);
    }
}
