package tidings;

import java.io.IOException;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import java.net.HttpURLConnection;
import java.net.URI;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletionException;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.config.ConfigResource;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactories;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.util.Assert;

/**
 * Import this instead of Spring's annotation. Each test class gets the emptied broker of `tidings
 * run`, as an EmbeddedKafkaBroker. It needs Spring Boot 3.2 or newer.
 *
 * <p>The last four attributes set nothing, since `tidings run` has started the broker.
 */
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
@Inherited
@DirtiesContext // The clients of a cached context would not survive the next class's reset.
@ContextCustomizerFactories(EmbeddedKafka.Factory.class)
public @interface EmbeddedKafka {
  String[] topics() default {};

  int partitions() default 2;

  String bootstrapServersProperty() default "spring.kafka.bootstrap-servers";

  String[] brokerProperties() default {};

  int[] ports() default {0};

  int count() default 1;

  boolean kraft() default true;

  boolean controlledShutdown() default false;

  class Factory implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(
        Class<?> test, List<ContextConfigurationAttributes> attributes) {
      return new Customizer(
          TestContextAnnotationUtils.findMergedAnnotation(test, EmbeddedKafka.class));
    }
  }

  record Customizer(EmbeddedKafka kafka) implements ContextCustomizer {
    @Override
    public void customizeContext(
        ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
      Broker broker = new Broker(kafka.partitions());
      // A test with a fixed address would otherwise use whichever broker listens there.
      var listener = Pattern.compile("listeners=\\w+://[^,]*:([1-9]\\d*)");
      var fixed = listener.matcher(String.join(",", kafka.brokerProperties()));
      String port = fixed.find() ? fixed.group(1) : String.valueOf(kafka.ports()[0]);
      broker.reset();
      Assert.state(
          port.equals("0") || broker.getBrokersAsString().endsWith(":" + port),
          "Run the tests with `tidings run --port " + port + "`.");
      broker.configure("num.partitions=" + kafka.partitions());
      Arrays.stream(kafka.brokerProperties())
          .map(context.getEnvironment()::resolvePlaceholders)
          .filter(property -> !property.matches("(listeners|port)=.*"))
          .forEach(broker::configure);
      broker.addTopics(
          Arrays.stream(kafka.topics())
              .map(context.getEnvironment()::resolvePlaceholders)
              .toArray(String[]::new));
      System.setProperty(kafka.bootstrapServersProperty(), broker.getBrokersAsString());
      context.getBeanFactory().registerSingleton(EmbeddedKafkaBroker.BEAN_NAME, broker);
    }
  }

  /** Starts no broker, and inherits the methods that only use clients. */
  class Broker extends EmbeddedKafkaKraftBroker {
    Broker(int partitions) {
      super(1, partitions);
    }

    void reset() {
      String url = System.getenv("TIDINGS_RESET_URL");
      Assert.hasText(url, "Run the tests with `tidings run`.");
      try {
        var request = (HttpURLConnection) URI.create(url).toURL().openConnection();
        request.setRequestMethod("POST");
        request.getInputStream().close();
      } catch (IOException error) {
        throw new IllegalStateException("Cannot reset the broker", error);
      }
    }

    /** Sets NAME=VALUE until the next reset, or warns that a running broker cannot. */
    void configure(String property) {
      String[] parts = property.trim().split("\\s*[=:]\\s*", 2);
      var entry = new ConfigEntry(parts[0], parts.length > 1 ? parts[1] : "");
      var change = new AlterConfigOp(entry, AlterConfigOp.OpType.SET);
      var cluster = new ConfigResource(ConfigResource.Type.BROKER, "");
      try (Admin admin = Admin.create(Map.of("bootstrap.servers", getBrokersAsString()))) {
        var result = admin.incrementalAlterConfigs(Map.of(cluster, List.of(change)));
        result.all().toCompletionStage().toCompletableFuture().join();
      } catch (CompletionException error) {
        System.err.println("Tidings has not applied " + property + ": " + error.getCause());
      }
    }

    @Override
    public String getBrokersAsString() {
      return System.getenv("KAFKA_BOOTSTRAP_SERVERS");
    }

    @Override
    public void addTopics(String... names) {
      addTopics(
          Arrays.stream(names)
              .map(name -> new NewTopic(name, getPartitionsPerTopic(), (short) 1))
              .toArray(NewTopic[]::new));
    }

    @Override
    @SuppressWarnings("unchecked")
    public void addTopics(NewTopic... added) {
      try (Admin admin = Admin.create(Map.of("bootstrap.servers", getBrokersAsString()))) {
        admin.createTopics(List.of(added)).all().toCompletionStage().toCompletableFuture().join();
      }
      // consumeFromAnEmbeddedTopic accepts only the topics in this private field.
      var topics = (Set<String>) ReflectionTestUtils.getField(this, "topics");
      Arrays.stream(added).map(NewTopic::name).forEach(topics::add);
    }
  }
}
