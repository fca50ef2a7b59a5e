package shop;

import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.common.errors.SerializationException;
import org.apache.kafka.common.serialization.Deserializer;
import tools.jackson.databind.ObjectMapper;

/** Reads Confluent's wire format. Confluent's own deserializer is not on Maven Central. */
public class AvroDeserializer implements Deserializer<GenericRecord> {
  private static final int PREFIX_BYTES = 5;

  private final Map<Integer, Schema> schemas = new HashMap<>();
  private String registryUrl;

  @Override
  public void configure(Map<String, ?> configs, boolean isKey) {
    registryUrl = (String) configs.get("schema.registry.url");
  }

  @Override
  public GenericRecord deserialize(String topic, byte[] data) {
    Schema schema = schemas.computeIfAbsent(ByteBuffer.wrap(data).getInt(1), this::download);
    var decoder =
        DecoderFactory.get().binaryDecoder(data, PREFIX_BYTES, data.length - PREFIX_BYTES, null);
    try {
      return new GenericDatumReader<GenericRecord>(schema).read(null, decoder);
    } catch (IOException error) {
      throw new SerializationException(error);
    }
  }

  private Schema download(int id) {
    try (InputStream body = URI.create(registryUrl + "/schemas/ids/" + id).toURL().openStream()) {
      return new Schema.Parser().parse(new ObjectMapper().readTree(body).get("schema").asString());
    } catch (IOException error) {
      throw new SerializationException(error);
    }
  }
}
