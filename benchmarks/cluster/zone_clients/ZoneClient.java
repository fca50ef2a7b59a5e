import java.io.BufferedOutputStream;
import java.io.PrintStream;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The Java client of one zone. zone_load.py describes its arguments and output. */
public class ZoneClient {
    static final String TOPIC = "events";
    static final long TICK_MS = 5;
    static final PrintStream OUT = new PrintStream(new BufferedOutputStream(System.out));

    public static void main(String[] args) throws Exception {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", args[0]);
        properties.put("client.id", args[1]);
        Properties consuming = (Properties) properties.clone();
        consuming.put("client.rack", args[2]);
        consuming.put("auto.offset.reset", "earliest");
        Thread consumer = new Thread(() -> consume(consuming, Integer.parseInt(args[3])));
        consumer.setDaemon(true);
        consumer.start();
        if (args[6].equals("tuned")) {
            properties.put("linger.ms", "100");
            properties.put("batch.size", "262144");
            properties.put("max.request.size", "4194304");
        }
        produce(properties, args[3], Double.parseDouble(args[4]), new byte[Integer.parseInt(args[5])]);
        consumer.join();
    }

    static void produce(Properties properties, String name, double rate, byte[] value) throws Exception {
        var stop = CompletableFuture.runAsync(() -> new java.util.Scanner(System.in).hasNextLine());
        var serializer = new ByteArraySerializer();
        try (var producer = new KafkaProducer<>(properties, serializer, serializer)) {
            producer.partitionsFor(TOPIC);
            long start = System.currentTimeMillis();
            for (long number = 0; !stop.isDone(); number++) {
                long due = start + (long) (1000 * number / rate);
                while (System.currentTimeMillis() < due) {
                    Thread.sleep(TICK_MS);
                }
                var record = new ProducerRecord<>(TOPIC, (name + "-" + number).getBytes(), value);
                producer.send(record, (metadata, error) -> {
                    long now = System.currentTimeMillis();
                    OUT.println(error == null ? "acked " + now + " " + (now - due) : "failed " + error);
                });
            }
        }
        OUT.println("flushed");
        OUT.flush();
    }

    static void consume(Properties properties, int partition) {
        var deserializer = new ByteArrayDeserializer();
        try (var consumer = new KafkaConsumer<>(properties, deserializer, deserializer)) {
            consumer.assign(List.of(new TopicPartition(TOPIC, partition)));
            while (true) {
                var line = new StringBuilder("read");
                for (var record : consumer.poll(Duration.ofMillis(500))) {
                    line.append(' ').append(new String(record.key()));
                }
                OUT.println(line);
                OUT.flush();
            }
        }
    }
}
