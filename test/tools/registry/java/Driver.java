import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;

/**
 * Drives Confluent's Java registry client. Flink's JAR lacks Confluent's serializers, so the driver
 * frames the Avro records. test/registry/clients/driver_test.go defines the protocol.
 */
public final class Driver {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final int HEADER_BYTES = 5;

    public static void main(String[] args) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            JsonNode request = JSON.readTree(line);
            Map<String, Object> response;
            try {
                response = request.get("action").asText().equals("serialize")
                        ? Map.of("data", serialize(request))
                        : Map.of("value", deserialize(request));
            } catch (Exception e) {
                response = Map.of("error", e.toString());
            }

            System.out.println(JSON.writeValueAsString(response));
        }
    }

    private static CachedSchemaRegistryClient connect(JsonNode request) {
        String user = request.get("user").asText();
        Map<String, String> config = user.isEmpty() ? Map.of() : Map.of(
                "basic.auth.credentials.source", "USER_INFO",
                "basic.auth.user.info", user + ":" + request.get("password").asText(),
                "schema.registry.ssl.truststore.type", "PEM",
                "schema.registry.ssl.truststore.location", System.getenv("SSL_CERT_FILE"));

        return new CachedSchemaRegistryClient(List.of(request.get("url").asText()), 10, config);
    }

    private static byte[] serialize(JsonNode request) throws Exception {
        var client = connect(request);
        var source = JSON.treeToValue(request.get("schema"), Schema.class);
        var schema = (AvroSchema) client.parseSchema(source).orElseThrow();
        String subject = request.get("topic").asText() + "-value";
        boolean autoRegister = request.get("autoRegister").asBoolean();
        int id = autoRegister ? client.register(subject, schema) : client.getId(subject, schema);

        var decoder = DecoderFactory.get().jsonDecoder(schema.rawSchema(), request.get("value").toString());
        Object value = new GenericDatumReader<>(schema.rawSchema()).read(null, decoder);

        var data = new ByteArrayOutputStream();
        data.write(ByteBuffer.allocate(HEADER_BYTES).putInt(1, id).array());
        new GenericDatumWriter<>(schema.rawSchema()).write(value, EncoderFactory.get().directBinaryEncoder(data, null));
        return data.toByteArray();
    }

    private static JsonNode deserialize(JsonNode request) throws Exception {
        byte[] data = request.get("data").binaryValue();
        var schema = (AvroSchema) connect(request).getSchemaById(ByteBuffer.wrap(data).getInt(1));

        var decoder = DecoderFactory.get().binaryDecoder(data, HEADER_BYTES, data.length - HEADER_BYTES, null);
        return JSON.readTree(new GenericDatumReader<>(schema.rawSchema()).read(null, decoder).toString());
    }
}
