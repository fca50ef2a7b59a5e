import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Does what queue_worker.py does. */
public final class QueueWorker {
    public static void main(String[] arguments) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        settings.put("group.id", "jobs");
        settings.put("share.acknowledgement.mode", "explicit");
        StringDeserializer text = new StringDeserializer();
        try (KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(settings, text, text)) {
            consumer.subscribe(List.of("jobs"));
            while (true) {
                for (ConsumerRecord<String, String> job : consumer.poll(Duration.ofSeconds(1))) {
                    consumer.acknowledge(job, work(job.value()));
                }
            }
        }
    }

    private static AcknowledgeType work(String job) {
        try {
            int divisor = Integer.parseInt(job);
            if (divisor == 0) {
                return AcknowledgeType.RELEASE;
            }
            System.out.println(100.0 / divisor);
            return AcknowledgeType.ACCEPT;
        } catch (NumberFormatException error) {
            return AcknowledgeType.REJECT;
        }
    }
}
