package tidings;

import com.yammer.metrics.core.Gauge;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.function.DoubleSupplier;
import kafka.api.BaseQuotaTest;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.metrics.KafkaMetricsGroup;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** Exposes a broker's Prometheus metrics under the metric names that Kafka's tests read. */
public final class BrokerMetrics {
    private static final String SUCCEEDED = "tidings_logins_total{outcome=\"succeeded\"}";
    private static final String FAILED = "tidings_logins_total{outcome=\"failed\"}";
    private static final String EXPIRED = "tidings_logins_total{outcome=\"expired\"}";
    private static final int CACHE_MS = 500;

    private final BrokerProcess broker;
    private final Metrics metrics = new Metrics();

    public BrokerMetrics(BrokerProcess broker) {
        this.broker = broker;
        Map.of(
                "successful-authentication-total", SUCCEEDED,
                "failed-authentication-total", FAILED,
                "failed-reauthentication-total", FAILED,
                "expired-connections-killed-count", EXPIRED)
                .forEach((name, series) -> metrics.addMetric(metrics.metricName(name, "socket-server-metrics"), (config, now) -> read(series)));
        if (Cluster.currentTest instanceof BaseQuotaTest test) {
            addThrottle("Produce", test.producerClientId(), "Produce", "producer_byte_rate");
            addThrottle("Fetch", test.consumerClientId(), "FetchConsumer", "consumer_byte_rate");
            addThrottle("Request", test.consumerClientId(), "Any", "request_percentage");
        }
        var expired = new KafkaMetricsGroup("kafka.network", "SocketServer").metricName("ExpiredConnectionsKilledCount", Map.of());
        KafkaYammerMetrics.defaultRegistry().removeMetric(expired);
        KafkaYammerMetrics.defaultRegistry().newGauge(expired, new Gauge<Double>() {
            @Override
            public Double value() {
                return read(EXPIRED);
            }
        });
    }

    public Metrics metrics() {
        return metrics;
    }

    /**
     * Kafka reports throttle times per client, and Tidings counts throttled requests per quota. The
     * quota tests have one client for each quota, and only check whether it was throttled.
     */
    private void addThrottle(String type, String clientId, String request, String quota) {
        var histogram = new KafkaMetricsGroup("kafka.network", "RequestMetrics").metricName("ThrottleTimeMs", Map.of("request", request));
        KafkaYammerMetrics.defaultRegistry().removeMetric(histogram);
        DoubleSupplier throttled = cached("tidings_throttled_total{quota=\"" + quota + "\"}");
        metrics.addMetric(metrics.metricName("throttle-time", type, Map.of("user", "", "client-id", clientId)), (config, now) -> {
            double count = throttled.getAsDouble();
            KafkaYammerMetrics.defaultRegistry().newHistogram(histogram, false).update((long) count);
            return count > 0 ? count : Double.NaN;
        });
    }

    /** Tests poll in a busy loop, which must not slow the broker so much that they stay within their quota. */
    private DoubleSupplier cached(String series) {
        return new DoubleSupplier() {
            private double value;
            private long expiryMs;

            @Override
            public double getAsDouble() {
                if (System.currentTimeMillis() < expiryMs) {
                    Utils.sleep(1);
                } else {
                    value = read(series);
                    expiryMs = System.currentTimeMillis() + CACHE_MS;
                }
                return value;
            }
        };
    }

    private double read(String series) {
        try (InputStream page = URI.create("http://127.0.0.1:" + broker.metricsPort + "/metrics").toURL().openStream()) {
            String line = new String(page.readAllBytes(), StandardCharsets.UTF_8).lines()
                    .filter(candidate -> candidate.startsWith(series + " "))
                    .findFirst()
                    .orElseThrow(() -> new IllegalStateException("Tidings has no metric " + series));
            return Double.parseDouble(line.substring(series.length()));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
