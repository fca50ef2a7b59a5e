package billing;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.kafka.autoconfigure.KafkaProperties;

/** Shows which address wins. No client is started. */
class AddressTest {
  @EnableConfigurationProperties(KafkaProperties.class)
  static class Settings {}

  @Test
  void tidingsOverridesTheApplicationsAddresses() {
    assertAllClientsUse(System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
  }

  @Test
  void testsOwnAddressOverridesTidings() {
    assertAllClientsUse("localhost:2", "--spring.kafka.bootstrap-servers=localhost:2");
  }

  private static void assertAllClientsUse(String address, String... arguments) {
    var application =
        new SpringApplicationBuilder(Settings.class)
            .web(WebApplicationType.NONE)
            .properties(
                "spring.kafka.consumer.bootstrap-servers=localhost:1",
                "spring.kafka.producer.bootstrap-servers=localhost:1",
                "spring.kafka.properties.bootstrap.servers=localhost:1");
    try (var context = application.run(arguments)) {
      var kafka = context.getBean(KafkaProperties.class);
      for (Map<String, Object> client :
          List.of(
              kafka.buildConsumerProperties(),
              kafka.buildProducerProperties(),
              kafka.buildStreamsProperties(),
              kafka.buildAdminProperties())) {
        Object servers = client.get("bootstrap.servers");
        assertEquals(address, servers instanceof List<?> list ? list.get(0) : servers);
      }
      assertEquals(
          address, context.getEnvironment().getProperty("spring.kafka.consumer.bootstrap-servers"));
    }
  }
}
