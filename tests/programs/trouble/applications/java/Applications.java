import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Java client applications: correct ones, and ones with common mistakes. The argument is the name
 * of the application.
 */
public class Applications {
    private static final String GROUP = "billing";
    private static final Set<Integer> attempted = new HashSet<>();
    private static volatile boolean isStopped;

    /**
     * Reads a bootstrap address from stdin, runs the application until an empty line arrives, and
     * repeats. Reusing the JVM saves a second per run.
     */
    public static void main(String[] arguments) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String servers = line;
            isStopped = false;
            attempted.clear();
            var worker = new Thread(() -> run(arguments[0], servers));
            worker.start();
            lines.readLine();
            isStopped = true;
            worker.join();
            System.out.println("ended");
        }
    }

    /** Runs an application, and restarts it when it crashes. */
    private static void run(String name, String servers) {
        while (!isStopped) {
            try {
                switch (name) {
                    case "commitsAfterProcessing" -> commitsAfterProcessing(servers);
                    case "exactlyOnce" -> inTransactions(servers, "read_committed");
                    case "readsUncommitted" -> inTransactions(servers, "read_uncommitted");
                    case "commitsWhatItHasOnlyReceived" -> commitsWhatItHasOnlyReceived(servers);
                    case "handsRecordsToOtherThreads" -> handsRecordsToOtherThreads(servers);
                    case "commitsTheOffsetOfTheRecord" -> commitsTheOffsetOfTheRecord(servers);
                    case "sendsWithoutIdempotence" -> sendsWithoutIdempotence(servers);
                    default -> throw new IllegalArgumentException(name);
                }
            } catch (KafkaException | ExecutionException | InterruptedException error) {
                System.err.println(error);
            }
        }
    }

    /** Simulates a price lookup, which is slow on the first attempt for some orders. */
    private static String invoice(String order) {
        int id = Integer.parseInt(order.replaceAll(".*\"order_id\":\\s*(\\d+).*", "$1"));
        boolean isFirst;
        synchronized (attempted) {
            isFirst = attempted.add(id);
        }
        if (isFirst && id % 8 == 5) {
            try {
                Thread.sleep(20);
            } catch (InterruptedException error) {
                throw new IllegalStateException(error);
            }
        }
        return "{\"order_id\": " + id + ", \"total\": " + 10 * id + "}";
    }

    private static KafkaConsumer<String, String> consumer(String servers, Map<String, Object> overrides) {
        Map<String, Object> configs = new HashMap<>();
        configs.put("bootstrap.servers", servers);
        configs.put("group.id", GROUP);
        configs.put("auto.offset.reset", "earliest");
        configs.put("enable.auto.commit", false);
        configs.put("enable.metrics.push", false);
        configs.putAll(overrides);
        var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        return consumer;
    }

    private static KafkaProducer<String, String> producer(String servers, Map<String, Object> overrides) {
        Map<String, Object> configs = new HashMap<>();
        configs.put("bootstrap.servers", servers);
        configs.put("enable.metrics.push", false);
        configs.putAll(overrides);
        return new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer());
    }

    private static ProducerRecord<String, String> output(ConsumerRecord<String, String> record) {
        return new ProducerRecord<>("invoices", record.key(), invoice(record.value()));
    }

    private static Map<TopicPartition, OffsetAndMetadata> nextOffset(ConsumerRecord<?, ?> record) {
        var partition = new TopicPartition(record.topic(), record.partition());
        return Map.of(partition, new OffsetAndMetadata(record.offset() + 1));
    }

    private static void commit(
            KafkaConsumer<?, ?> consumer, Map<TopicPartition, OffsetAndMetadata> offsets) {
        try {
            consumer.commitSync(offsets);
        } catch (CommitFailedException | RebalanceInProgressException error) {
            // After the rebalance, the new owner reads the record again.
        }
    }

    /** Correct: at-least-once processing. */
    private static void commitsAfterProcessing(String servers)
            throws ExecutionException, InterruptedException {
        try (var consumer = consumer(servers, Map.of()); var producer = producer(servers, Map.of())) {
            while (!isStopped) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    producer.send(output(record)).get();
                    commit(consumer, nextOffset(record));
                }
            }
        }
    }

    /**
     * Writes the invoices and the offsets in one transaction. This is correct with `read_committed`.
     * With the default `read_uncommitted`, aborted orders get invoices too.
     */
    private static void inTransactions(String servers, String isolation) {
        try (var consumer = consumer(servers, Map.of("isolation.level", isolation));
                var producer = producer(servers, Map.of("transactional.id", GROUP))) {
            producer.initTransactions();
            while (!isStopped) {
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(100));
                if (records.isEmpty()) {
                    continue;
                }
                Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
                producer.beginTransaction();
                for (var record : records) {
                    producer.send(output(record));
                    offsets.putAll(nextOffset(record));
                }
                producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                producer.commitTransaction();
            }
        }
    }

    /** Mistake: without arguments, `commitSync` commits the whole polled batch. */
    private static void commitsWhatItHasOnlyReceived(String servers)
            throws ExecutionException, InterruptedException {
        try (var consumer = consumer(servers, Map.of()); var producer = producer(servers, Map.of())) {
            while (!isStopped) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    producer.send(output(record)).get();
                    consumer.commitSync();
                }
            }
        }
    }

    /** Mistake: the next `poll` commits records that other threads are still processing. */
    private static void handsRecordsToOtherThreads(String servers)
            throws ExecutionException, InterruptedException {
        ExecutorService workers = Executors.newFixedThreadPool(4);
        var configs = Map.<String, Object>of("enable.auto.commit", true, "auto.commit.interval.ms", 10);
        try (var consumer = consumer(servers, configs); var producer = producer(servers, Map.of())) {
            while (!isStopped) {
                for (var record : consumer.poll(Duration.ofMillis(1))) {
                    workers.submit(() -> producer.send(output(record)).get());
                }
            }
            workers.shutdown();
            workers.awaitTermination(10, TimeUnit.SECONDS);
        }
    }

    /** Mistake: commits the record's own offset instead of the next one. */
    private static void commitsTheOffsetOfTheRecord(String servers)
            throws ExecutionException, InterruptedException {
        try (var consumer = consumer(servers, Map.of()); var producer = producer(servers, Map.of())) {
            while (!isStopped) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    producer.send(output(record)).get();
                    var partition = new TopicPartition(record.topic(), record.partition());
                    commit(consumer, Map.of(partition, new OffsetAndMetadata(record.offset())));
                }
            }
        }
    }

    /** Mistake: without idempotence, retries reorder or duplicate records. */
    private static void sendsWithoutIdempotence(String servers) {
        var configs = Map.<String, Object>of("enable.idempotence", false, "batch.size", 0);
        var committed = Map.<String, Object>of("isolation.level", "read_committed");
        try (var consumer = consumer(servers, committed); var producer = producer(servers, configs)) {
            while (!isStopped) {
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(100));
                Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
                for (var record : records) {
                    producer.send(output(record));
                    offsets.putAll(nextOffset(record));
                }
                producer.flush();
                commit(consumer, offsets);
            }
        }
    }
}
