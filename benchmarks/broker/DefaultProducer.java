import java.util.Properties;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Produces keyed 1 KiB records with the default configs, and prints the elapsed seconds.
 *
 * <p>Arguments: ADDRESS TOPIC COUNT
 */
public class DefaultProducer {
    public static void main(String[] arguments) throws Exception {
        Properties configs = new Properties();
        configs.put("bootstrap.servers", arguments[0]);
        String topic = arguments[1];
        int count = Integer.parseInt(arguments[2]);
        AtomicReference<Exception> failure = new AtomicReference<>();
        ByteArraySerializer serializer = new ByteArraySerializer();
        try (KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(configs, serializer, serializer)) {
            byte[] value = new byte[1024];
            producer.send(new ProducerRecord<>(topic, value)).get();
            long started = System.nanoTime();
            for (int number = 0; number < count; number++) {
                byte[] key = Integer.toString(number).getBytes();
                producer.send(
                    new ProducerRecord<>(topic, key, value),
                    (metadata, error) -> failure.compareAndSet(null, error));
            }
            producer.flush();
            if (failure.get() != null) {
                throw failure.get();
            }
            System.out.println((System.nanoTime() - started) / 1e9);
        }
    }
}
