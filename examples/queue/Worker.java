import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** No later attempt can succeed. */
static class InvalidJob extends Exception {}

/** Do the work. Here, a job is a name and a duration in seconds, such as "report 2.5". */
void run(String job) throws Exception {
    String[] words = job == null ? new String[0] : job.strip().split("\\s+");
    if (words.length != 2 || !words[1].matches("-?\\d+(\\.\\d+)?")) {
        throw new InvalidJob();
    }
    IO.println("started " + words[0]);
    Thread.sleep((long) (Double.parseDouble(words[1]) * 1000));
    IO.println("finished " + words[0]);
}

/** Run a job, and say what the queue should do with it. */
AcknowledgeType attempt(String job) {
    try {
        run(job);
        return AcknowledgeType.ACCEPT;
    } catch (InvalidJob error) {
        IO.println("rejected a job: " + job);
        return AcknowledgeType.REJECT; // It gets a dead letter at once.
    } catch (Exception error) {
        IO.println("a job has failed: " + error);
        return AcknowledgeType.RELEASE; // It runs again after a delay.
    }
}

volatile boolean isStopping;

void main() {
    var settings = Map.<String, Object>of(
            "bootstrap.servers", System.getenv().getOrDefault("KAFKA_BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
            "group.id", "jobs",
            "client.id", "worker-" + ProcessHandle.current().pid(),
            "share.acknowledgement.mode", "explicit",
            // With the client's defaults, a job would lose its lock after five or nine minutes.
            "max.poll.interval.ms", 7_200_000,
            "connections.max.idle.ms", -1);

    // On SIGTERM, the JVM exits as soon as its hooks have returned.
    var stopped = new CompletableFuture<Void>();
    Runtime.getRuntime().addShutdownHook(new Thread(() -> {
        isStopping = true;
        stopped.join();
    }));

    var text = new StringDeserializer();
    // Closing sends the last acknowledgement.
    try (var consumer = new KafkaShareConsumer<>(settings, text, text)) {
        consumer.subscribe(List.of("jobs"));
        while (!isStopping) {
            for (var job : consumer.poll(Duration.ofSeconds(1))) {
                consumer.acknowledge(job, attempt(job.value()));
            }
        }
    } finally {
        stopped.complete(null);
    }
}
