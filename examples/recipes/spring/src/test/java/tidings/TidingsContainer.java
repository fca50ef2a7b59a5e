package tidings;

import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.URI;
import org.testcontainers.kafka.KafkaContainer; // or the Kafka class that your tests declare
import org.testcontainers.utility.DockerImageName;

/** The emptied broker of `tidings run`. Without that command, it is the usual container. */
public class TidingsContainer extends KafkaContainer {
  private static final String RESET_URL = System.getenv().getOrDefault("TIDINGS_RESET_URL", "");

  private boolean isStarted;

  public TidingsContainer(String image) {
    this(DockerImageName.parse(image));
  }

  public TidingsContainer(DockerImageName image) {
    super(image);
  }

  @Override
  public void start() {
    if (RESET_URL.isEmpty()) {
      super.start();
    } else if (!isStarted) {
      try {
        var request = (HttpURLConnection) URI.create(RESET_URL).toURL().openConnection();
        request.setRequestMethod("POST");
        request.getInputStream().close();
      } catch (IOException error) {
        throw new IllegalStateException("Cannot reset the broker", error);
      }
      isStarted = true;
    }
  }

  @Override
  public void stop() {
    isStarted = false;
    super.stop();
  }

  @Override
  public boolean isRunning() {
    return isStarted || super.isRunning();
  }

  @Override
  public String getBootstrapServers() {
    return isStarted ? System.getenv("KAFKA_BOOTSTRAP_SERVERS") : super.getBootstrapServers();
  }
}
