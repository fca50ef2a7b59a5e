package tidings;

import static tidings.Stubs.stub;

import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Collectors;
import kafka.cluster.Partition;
import kafka.server.ClientRequestQuotaManager;
import kafka.server.QuotaFactory.QuotaManagers;
import kafka.server.metadata.KRaftMetadataCache;
import org.apache.kafka.common.DirectoryId;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.metadata.FeatureLevelRecord;
import org.apache.kafka.common.metadata.PartitionRecord;
import org.apache.kafka.common.metadata.RegisterBrokerRecord;
import org.apache.kafka.common.metadata.TopicRecord;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.requests.DescribeClientQuotasRequest;
import org.apache.kafka.common.requests.DescribeClientQuotasResponse;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.server.quota.ClientQuotaManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;

/** Builds the internal objects that Kafka's tests inspect from a broker's responses. */
public final class BrokerView {
    private final BrokerProcess broker;
    private volatile MetadataResponseData latest = new MetadataResponseData();

    public BrokerView(BrokerProcess broker) {
        this.broker = broker;
    }

    /** The current metadata. For a stopped broker, the last metadata that it returned. */
    public MetadataResponseData metadata() {
        if (broker.isRunning()) {
            latest = broker.<MetadataResponse>send(MetadataRequest.Builder.allTopics().build()).data();
        }
        return latest;
    }

    public KRaftMetadataCache metadataCache() {
        MetadataResponseData metadata = metadata();
        MetadataDelta delta = new MetadataDelta(MetadataImage.EMPTY);
        delta.replay(new FeatureLevelRecord()
                .setName(MetadataVersion.FEATURE_NAME)
                .setFeatureLevel(MetadataVersion.latestTesting().featureLevel()));
        Set<Integer> alive = metadata.brokers().stream().map(node -> node.nodeId()).collect(Collectors.toSet());
        broker.cluster.brokers.forEach((id, process) -> {
            RegisterBrokerRecord record = new RegisterBrokerRecord().setBrokerId(id).setFenced(!alive.contains(id));
            process.listeners.forEach(listener -> record.endPoints().add(new RegisterBrokerRecord.BrokerEndpoint()
                    .setName(listener.listener())
                    .setHost(listener.host())
                    .setPort(listener.port())
                    .setSecurityProtocol(listener.securityProtocol().id)));
            delta.replay(record);
        });
        for (var topic : metadata.topics()) {
            delta.replay(new TopicRecord().setName(topic.name()).setTopicId(topic.topicId()));
            topic.partitions().forEach(partition -> delta.replay(new PartitionRecord()
                    .setTopicId(topic.topicId())
                    .setPartitionId(partition.partitionIndex())
                    .setLeader(partition.leaderId())
                    .setLeaderEpoch(partition.leaderEpoch())
                    .setReplicas(partition.replicaNodes())
                    .setIsr(partition.isrNodes())
                    .setDirectories(Collections.nCopies(partition.replicaNodes().size(), DirectoryId.UNASSIGNED))));
        }
        KRaftMetadataCache cache = new KRaftMetadataCache(broker.config.nodeId(), () -> KRaftVersion.KRAFT_VERSION_1);
        cache.setImage(delta.apply(MetadataProvenance.EMPTY));
        return cache;
    }

    /** The partition, if Metadata lists this broker among its replicas. */
    public Option<Partition> partition(TopicPartition name) {
        int nodeId = broker.config.nodeId();
        LeaderAndIsr state = metadataCache().getLeaderAndIsr(name.topic(), name.partition()).orElse(null);
        if (!broker.isRunning() || state == null || !state.isr().contains(nodeId)) return Option.empty();
        return Option.apply(stub(Partition.class, Map.of(
                "leaderLogIfLocal", call -> state.leader() == nodeId ? log(name) : Option.empty(),
                "leaderReplicaIdOpt", call -> Option.apply(state.leader()),
                "getLeaderEpoch", call -> state.leaderEpoch())));
    }

    public Option<UnifiedLog> log(TopicPartition name) {
        if (partition(name).isEmpty()) return Option.empty();
        return Option.apply(new PartitionView(broker, name, metadata().topics().find(name.topic()).topicId()).log());
    }

    /** Quota managers that return a client id's quota, or else the default quota. */
    public QuotaManagers quotas() {
        return new QuotaManagers(
                quota(ClientQuotaManager.class, "consumer_byte_rate"),
                quota(ClientQuotaManager.class, "producer_byte_rate"),
                quota(ClientRequestQuotaManager.class, "request_percentage"),
                null, null, null, null, Optional.empty());
    }

    private <T> T quota(Class<T> manager, String key) {
        return stub(manager, Map.of("quota", call -> {
            DescribeClientQuotasResponse response = broker.send(new DescribeClientQuotasRequest.Builder(ClientQuotaFilter.all()).build());
            Map<String, Double> byClientId = new HashMap<>();
            response.data().entries().forEach(entry -> entry.values().stream()
                    .filter(value -> value.key().equals(key))
                    .forEach(value -> byClientId.put(entry.entity().get(0).entityName(), value.value())));
            return Quota.upperBound(byClientId.getOrDefault(call.<String>getArgument(1), byClientId.get(null)));
        }));
    }
}
