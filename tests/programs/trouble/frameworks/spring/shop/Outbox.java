package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import java.util.List;
import org.springframework.context.annotation.Profile;
import org.springframework.core.env.Environment;
import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;
import org.springframework.transaction.support.TransactionTemplate;
import tools.jackson.databind.ObjectMapper;

/** Bills orders, and announces each invoice in the topic invoices through an outbox table. */
@Component
@Profile("outbox")
class Outbox {
  private final Billing billing;
  private final OutboxEvents events;
  private final KafkaTemplate<String, String> kafka;
  private final TransactionTemplate transactions;
  private final ObjectMapper json;
  private final Environment environment;

  Outbox(
      Billing billing,
      OutboxEvents events,
      KafkaTemplate<String, String> kafka,
      TransactionTemplate transactions,
      ObjectMapper json,
      Environment environment) {
    this.billing = billing;
    this.events = events;
    this.kafka = kafka;
    this.transactions = transactions;
    this.json = json;
    this.environment = environment;
  }

  @KafkaListener(topics = "orders")
  public void listen(String order) {
    long id = json.readTree(order).get("order_id").asLong();
    Runnable work =
        () -> {
          if (billing.bill(id)) {
            events.save(new OutboxEvent(order));
          }
        };
    if (environment.matchesProfiles("two-transactions")) {
      work.run();
    } else {
      transactions.executeWithoutResult(status -> work.run());
    }
  }

  @Scheduled(fixedDelay = 500)
  public void publish() {
    for (OutboxEvent event : events.findAllByOrderById()) {
      var sent = kafka.send("invoices", event.payload);
      if (!environment.matchesProfiles("unawaited-send")) {
        sent.join();
      }
      events.delete(event);
    }
  }
}

@Entity
class OutboxEvent {
  @Id
  @GeneratedValue(strategy = GenerationType.IDENTITY)
  Long id;

  String payload;

  OutboxEvent() {}

  OutboxEvent(String payload) {
    this.payload = payload;
  }
}

interface OutboxEvents extends JpaRepository<OutboxEvent, Long> {
  List<OutboxEvent> findAllByOrderById();
}
