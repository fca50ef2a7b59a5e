package orders;

import java.io.Reader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.core.ProducerFactory;

/**
 * The scenarios for Spring Boot. ../scenarios.py describes the command and its output.
 *
 * <p>KafkaAdmin creates two topics. One listener writes an invoice for each order, and fails once after
 * writing the second. Another listener collects the invoices. Without transactions the retry writes a duplicate.
 */
@EnableAutoConfiguration
public class SpringOrders {
    private static final long TIMEOUT_S = 90;

    private final BlockingQueue<String> invoices = new LinkedBlockingQueue<>();
    private boolean hasFailed;

    @Autowired
    private KafkaTemplate<String, String> template;

    @Value("${name}")
    private String name;

    @Bean
    KafkaAdmin.NewTopics topics() {
        return new KafkaAdmin.NewTopics(
                TopicBuilder.name(name + "-orders").build(), TopicBuilder.name(name + "-invoices").build());
    }

    @KafkaListener(id = "${name}-billing", topics = "${name}-orders")
    void bill(String order) throws Exception {
        template.send(name + "-invoices", order).get();
        if (order.equals("2") && !hasFailed) {
            hasFailed = true;
            throw new IllegalStateException("fails once");
        }
    }

    @KafkaListener(id = "${name}-mail", topics = "${name}-invoices")
    void collect(String invoice) {
        invoices.add(invoice);
    }

    public static void main(String[] arguments) {
        for (String scenario : Arrays.asList(arguments).subList(3, arguments.length)) {
            String result;
            try {
                boolean isTransactional = scenario.equals("spring-transactions");
                result = "\"observed\": " + run(arguments[1], arguments[2] + "-" + scenario, isTransactional);
            } catch (Exception error) {
                result = "\"error\": \"" + error.toString().replaceAll("[\\\\\"\\s]", " ") + "\"";
            }
            System.out.println("{\"scenario\": \"" + scenario + "\", " + result + "}");
        }
    }

    private static List<String> run(String broker, String name, boolean isTransactional) throws Exception {
        Map<String, Object> settings = new HashMap<>();
        if (System.getenv("CLIENT_CONFIG") != null) {
            Properties security = new Properties();
            try (Reader reader = Files.newBufferedReader(Path.of(System.getenv("CLIENT_CONFIG")))) {
                security.load(reader);
            }
            security.forEach((key, value) -> settings.put("spring.kafka.properties." + key, value));
        }
        settings.put("name", name);
        // Spring logs to stdout, where the results go.
        settings.put("spring.main.banner-mode", "off");
        settings.put("logging.level.root", "off");
        settings.put("spring.kafka.bootstrap-servers", broker);
        settings.put("spring.kafka.admin.fail-fast", "true");
        settings.put("spring.kafka.consumer.auto-offset-reset", "earliest");
        if (isTransactional) {
            settings.put("spring.kafka.producer.transaction-id-prefix", name + "-");
            settings.put("spring.kafka.consumer.isolation-level", "read_committed");
        }
        try (var context = new SpringApplicationBuilder(SpringOrders.class).properties(settings).run()) {
            ProducerFactory<?, ?> factory = context.getBean(ProducerFactory.class);
            try (var producer = new KafkaProducer<String, String>(factory.getConfigurationProperties())) {
                for (String order : List.of("1", "2", "3")) {
                    producer.send(new ProducerRecord<>(name + "-orders", order)).get();
                }
            }
            List<String> received = new ArrayList<>();
            while (!received.contains("3")) {
                String invoice = context.getBean(SpringOrders.class).invoices.poll(TIMEOUT_S, TimeUnit.SECONDS);
                if (invoice == null) {
                    throw new IllegalStateException("timed out after " + received);
                }
                received.add(invoice);
            }
            return received;
        }
    }
}
