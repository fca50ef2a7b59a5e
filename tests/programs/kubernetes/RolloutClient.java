import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A busy producer, a quiet producer and a group consumer. Arguments: TOPIC NAME=VALUE...
 *
 * <p>For each line of input, the quiet producer writes to every partition. The program prints "ok"
 * once all records so far are acknowledged and consumed, and exits if that fails.
 */
public class RolloutClient {
  static final int PARTITIONS = 6;
  static final long CONSUME_TIMEOUT_NS = Duration.ofMinutes(3).toNanos();

  static final Map<String, Object> config = new HashMap<>();
  static final Map<String, Future<?>> sent = Collections.synchronizedMap(new HashMap<>());
  static final Map<String, Long> consumed = Collections.synchronizedMap(new HashMap<>());
  static String topic;

  public static void main(String[] arguments) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler(
        (thread, error) -> {
          error.printStackTrace();
          Runtime.getRuntime().halt(1);
        });
    topic = arguments[0];
    for (String pair : List.of(arguments).subList(1, arguments.length)) {
      config.put(pair.split("=")[0], pair.split("=")[1]);
    }
    try (Admin admin = Admin.create(config)) {
      admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, (short) 1))).all().get();
    }
    new Thread(RolloutClient::produceBusily).start();
    new Thread(RolloutClient::consume).start();
    KafkaProducer<String, String> quiet = producer();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
    for (int number = 0; input.readLine() != null; ) {
      for (int partition = 0; partition < PARTITIONS; partition++) {
        send(quiet, "quiet", number++);
      }
      awaitRecords();
      System.out.println("ok");
    }
    System.exit(0);
  }

  static KafkaProducer<String, String> producer() {
    return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
  }

  static void send(KafkaProducer<String, String> producer, String name, int number) {
    String value = name + " " + number;
    sent.put(value, producer.send(new ProducerRecord<>(topic, number % PARTITIONS, null, value)));
  }

  static void produceBusily() {
    KafkaProducer<String, String> producer = producer();
    for (int number = 0; ; number++) {
      send(producer, "busy", number);
      java.util.concurrent.locks.LockSupport.parkNanos(Duration.ofMillis(250).toNanos());
    }
  }

  static void consume() {
    Map<String, Object> own = new HashMap<>(config);
    own.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest"));
    var consumer = new KafkaConsumer<>(own, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(topic));
    while (true) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) {
        // A consumer may read a record again after a rebalance, but only at the same offset.
        Long earlier = consumed.put(record.value(), record.offset());
        if (earlier != null && earlier != record.offset()) {
          throw new AssertionError("stored twice: " + record.value());
        }
      }
    }
  }

  static void awaitRecords() throws Exception {
    List<String> values = new ArrayList<>(sent.keySet());
    for (String value : values) {
      sent.get(value).get();
    }
    long start = System.nanoTime();
    while (!consumed.keySet().containsAll(values)) {
      if (System.nanoTime() - start > CONSUME_TIMEOUT_NS) {
        throw new AssertionError("acknowledged records were not consumed");
      }
      Thread.sleep(100);
    }
  }
}
