import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/** Copies a topic exactly once. Arguments: servers, client id, state folder, source and sink. */
public class ZoneStreams {
    public static void main(String[] args) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", args[0]);
        properties.put("client.id", args[1]);
        properties.put("state.dir", args[2]);
        properties.put("application.id", "zone-streams");
        properties.put("processing.guarantee", "exactly_once_v2");
        properties.put("default.key.serde", Serdes.ByteArraySerde.class);
        properties.put("default.value.serde", Serdes.ByteArraySerde.class);
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(args[3]).to(args[4]);
        new KafkaStreams(builder.build(), properties).start();
    }
}
