package shop;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.context.annotation.Profile;
import org.springframework.core.env.Environment;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.stereotype.Component;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.ObjectMapper;

/** Bills orders. Those that fail go through a retry topic, and at last to orders-dlt. */
@Component
@Profile("retry")
class RetryingListener {
  private final Billing billing;
  private final ObjectMapper json;
  private final Environment environment;

  RetryingListener(Billing billing, ObjectMapper json, Environment environment) {
    this.billing = billing;
    this.json = json;
    this.environment = environment;
  }

  @RetryableTopic
  @KafkaListener(topics = "orders")
  public void listen(ConsumerRecord<String, String> record) {
    JsonNode order = json.readTree(record.value());
    long id = order.get("order_id").asLong();
    if (id == 7 || (id % 5 == 4 && record.topic().equals("orders"))) {
      throw new IllegalStateException("the payment of order " + id + " was declined");
    }
    if (environment.matchesProfiles("no-deduplication")) {
      billing.billUnconditionally(id);
    } else if (environment.matchesProfiles("self-call")) {
      billing.billThroughSelfCall(id);
    } else {
      billing.bill(id);
    }
  }
}
