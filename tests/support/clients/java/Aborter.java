import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** What tests/programs/chaos/aborter.py is in Python, with a new epoch for each transaction. */
public class Aborter {
    private static final String ORDERS = "orders";
    private static final int PARTITIONS = 2;
    private static final int LARGE_BYTES = 70_000;
    private static final int[] FLUSH_TIMEOUTS_MS = {50, 1200, 1200, 5000};

    public static void main(String[] arguments) throws InterruptedException {
        String name = arguments[2];
        Random random = new Random(name.hashCode());
        Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", arguments[0]);
        config.put("reconnect.backoff.max.ms", 200);
        config.put("enable.metrics.push", false);
        config.put("transactional.id", name.split("\\.")[0]);
        config.put("transaction.timeout.ms", 20_000);
        int requestTimeoutMs = Integer.parseInt(arguments[1]);
        config.put("request.timeout.ms", requestTimeoutMs);
        // The client then gives up on batches that are still pending on a broker.
        config.put("delivery.timeout.ms", requestTimeoutMs + 1500);
        config.put("linger.ms", 0);
        try (KafkaProducer<byte[], byte[]> producer =
                new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            retry(producer::initTransactions);
            for (int number = 0; ; number++) {
                String transaction = name + "." + number;
                System.out.println("begin " + transaction);
                producer.beginTransaction();
                boolean isCommitted = write(producer, transaction, random);
                if (!isCommitted) {
                    retry(producer::abortTransaction);
                }
                System.out.println((isCommitted ? "committed " : "aborted ") + transaction);
                Thread.sleep(isCommitted ? 100 : 0);
            }
        }
    }

    /** Writes some records, and commits if they are acknowledged in time. */
    private static boolean write(KafkaProducer<byte[], byte[]> producer, String transaction, Random random)
            throws InterruptedException {
        int recordCount = 1 + random.nextInt(3);
        int timeoutMs = FLUSH_TIMEOUTS_MS[random.nextInt(FLUSH_TIMEOUTS_MS.length)];
        try {
            List<Future<?>> sends = new ArrayList<>();
            for (int index = 0; index < recordCount; index++) {
                String text = transaction + " " + index + " " + recordCount
                    + " ".repeat(random.nextBoolean() ? LARGE_BYTES : 0);
                byte[] value = text.getBytes(StandardCharsets.UTF_8);
                sends.add(producer.send(new ProducerRecord<>(ORDERS, random.nextInt(PARTITIONS), null, value)));
            }
            for (Future<?> send : sends) {
                send.get(timeoutMs, TimeUnit.MILLISECONDS);
            }
            System.out.println("commit " + transaction);
            retry(producer::commitTransaction);
            return true;
        } catch (ExecutionException | java.util.concurrent.TimeoutException | KafkaException failure) {
            return false;
        }
    }

    private static void retry(Runnable request) {
        while (true) {
            try {
                request.run();
                return;
            } catch (TimeoutException again) {
                // The outcome is unknown, and asking again is safe.
            }
        }
    }
}
