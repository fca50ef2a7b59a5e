package shop;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.context.annotation.Profile;
import org.springframework.context.event.EventListener;
import org.springframework.stereotype.Component;

/** Takes the orders of the outbox service by HTTP, on a fixed port. */
@Component
@Profile("api")
class Api {
  private final Outbox outbox;
  private final int port;

  Api(Outbox outbox, @Value("${api.port}") int port) {
    this.outbox = outbox;
    this.port = port;
  }

  @EventListener(ApplicationReadyEvent.class)
  public void listen() throws IOException {
    var address = new InetSocketAddress(InetAddress.getLoopbackAddress(), port);
    HttpServer server = HttpServer.create(address, 0);
    server.createContext("/orders", this::order);
    server.start();
  }

  private void order(HttpExchange exchange) throws IOException {
    try (exchange) {
      outbox.listen(new String(exchange.getRequestBody().readAllBytes(), StandardCharsets.UTF_8));
      exchange.sendResponseHeaders(201, -1);
    }
  }
}
