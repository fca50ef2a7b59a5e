package tidings;

import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import kafka.integration.KafkaServerTestHarness;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;

/** The brokers that share a cluster id. */
public final class Cluster {
    private static final Map<String, Cluster> CLUSTERS = new ConcurrentHashMap<>();

    /** The instance of the test class that is running. */
    static volatile Object currentTest;

    /** Whether a test is running, rather than the set-up of its class. */
    static volatile boolean isInTest;

    /** The number of broker processes that were started. */
    static final AtomicInteger STARTS = new AtomicInteger();

    public volatile KafkaConfig controllerConfig;
    /** Whether all tests of a class share the cluster. */
    private final boolean isShared = !isInTest;
    /** Names the cluster's store. Some tests reuse one cluster id. */
    final String id = UUID.randomUUID().toString();
    final Map<Integer, BrokerProcess> brokers = new ConcurrentHashMap<>();
    private int size;

    private Cluster() {}

    public static Cluster of(SharedServer server) {
        return CLUSTERS.computeIfAbsent(server.clusterId(), clusterId -> new Cluster());
    }

    /** Stops the brokers that a test left running. `includesShared` also stops class-level brokers. */
    static void stopAll(boolean includesShared) {
        CLUSTERS.values().removeIf(cluster -> {
            if (cluster.isShared && !includesShared) return false;
            cluster.brokers.values().forEach(BrokerProcess::stop);
            return true;
        });
    }

    static boolean isAnyRunning() {
        return CLUSTERS.values().stream().flatMap(cluster -> cluster.brokers.values().stream()).anyMatch(BrokerProcess::isRunning);
    }

    public BrokerProcess addBroker(KafkaConfig config) {
        BrokerProcess broker = new BrokerProcess(this, config);
        brokers.put(config.nodeId(), broker);
        return broker;
    }

    public BrokerProcess runningBroker() {
        List<BrokerProcess> running = brokers.values().stream().filter(BrokerProcess::isRunning).toList();
        if (running.isEmpty()) throw new IllegalStateException("No broker is running");
        return running.get(0);
    }

    /** The number of brokers, fixed when the first one starts because it decides the store. */
    synchronized int size() {
        if (size == 0) {
            // This harness starts each broker before it creates the next.
            size = currentTest instanceof KafkaServerTestHarness harness ? harness.configs().size() : brokers.size();
        }
        return size;
    }
}
