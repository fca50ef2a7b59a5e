package tidings;

import static tidings.Stubs.stub;

import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import kafka.cluster.Partition;
import kafka.server.metadata.KRaftMetadataCache;
import org.apache.kafka.common.DirectoryId;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsRequestData.DescribeConfigsResource;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.metadata.FeatureLevelRecord;
import org.apache.kafka.common.metadata.PartitionRecord;
import org.apache.kafka.common.metadata.RegisterBrokerRecord;
import org.apache.kafka.common.metadata.TopicRecord;
import org.apache.kafka.common.requests.DescribeConfigsRequest;
import org.apache.kafka.common.requests.DescribeConfigsResponse;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.ListOffsetsResponse;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;

/** Presents a broker's responses as the objects in which Kafka's tests look up the same facts. */
public final class BrokerView {
    private final BrokerProcess broker;
    private volatile MetadataResponseData latest = new MetadataResponseData();

    public BrokerView(BrokerProcess broker) {
        this.broker = broker;
    }

    /** The current metadata. A stopped broker keeps the last that it returned. */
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
        return Option.apply(stub(UnifiedLog.class, Map.of(
                "logStartOffset", call -> offset(name, ListOffsetsRequest.EARLIEST_TIMESTAMP),
                "logEndOffset", call -> offset(name, ListOffsetsRequest.LATEST_TIMESTAMP),
                "highWatermark", call -> offset(name, ListOffsetsRequest.LATEST_TIMESTAMP),
                "config", call -> topicConfig(name.topic()))));
    }

    private long offset(TopicPartition name, long timestamp) {
        ListOffsetsTopic topic = new ListOffsetsTopic().setName(name.topic());
        topic.partitions().add(new ListOffsetsPartition().setPartitionIndex(name.partition()).setTimestamp(timestamp));
        ListOffsetsResponse response = broker.send(ListOffsetsRequest.Builder
                .forConsumer(false, IsolationLevel.READ_UNCOMMITTED).setTargetTimes(List.of(topic)).build());
        return response.topics().get(0).partitions().get(0).offset();
    }

    private LogConfig topicConfig(String topic) {
        DescribeConfigsRequestData request = new DescribeConfigsRequestData();
        request.resources().add(new DescribeConfigsResource()
                .setResourceType(ConfigResource.Type.TOPIC.id()).setResourceName(topic).setConfigurationKeys(null));
        DescribeConfigsResponse response = broker.send(new DescribeConfigsRequest.Builder(request).build());
        Map<String, String> values = new HashMap<>();
        response.data().results().get(0).configs().forEach(config -> values.put(config.name(), config.value()));
        return new LogConfig(values);
    }
}
