import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.ByteArrayOutputStream;
import java.io.FileInputStream;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.Base64;
import java.util.HashMap;
import java.util.Map;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;

/**
 * Encodes and decodes Avro records in the format of Confluent's serializers: a zero byte, the schema's ID in four
 * bytes, and the record. An instance is for one thread.
 */
final class Registry {
    private static final int HEADER_BYTES = 5;

    private record Version(String subject, Schema schema) {}

    private final ObjectMapper json = new ObjectMapper();
    private final Map<Version, Integer> ids = new HashMap<>();
    private final Map<Integer, Schema> schemas = new HashMap<>();
    private final HttpClient http;

    Registry() throws IOException, GeneralSecurityException {
        http = Settings.CA_FILE == null ? HttpClient.newHttpClient()
            : HttpClient.newBuilder().sslContext(trust(Settings.CA_FILE)).build();
    }

    /** Encodes a record. The first call with a schema registers it under the subject. */
    byte[] encode(String subject, GenericRecord record) throws IOException, InterruptedException {
        var version = new Version(subject, record.getSchema());
        if (!ids.containsKey(version)) {
            String body = json.writeValueAsString(Map.of("schema", record.getSchema().toString()));
            var post = request("/subjects/" + subject + "/versions").POST(HttpRequest.BodyPublishers.ofString(body));
            ids.put(version, send(post).get("id").asInt());
        }

        var out = new ByteArrayOutputStream();
        out.write(ByteBuffer.allocate(HEADER_BYTES).put((byte) 0).putInt(ids.get(version)).array());
        var encoder = EncoderFactory.get().directBinaryEncoder(out, null);
        new GenericDatumWriter<GenericRecord>(record.getSchema()).write(record, encoder);
        return out.toByteArray();
    }

    /** Decodes a value with the schema that it was written with. */
    GenericRecord decode(byte[] value) throws IOException, InterruptedException {
        if (value == null || value.length < HEADER_BYTES || value[0] != 0) {
            throw new IOException("decoding a record: its value does not start with a schema ID");
        }

        int id = ByteBuffer.wrap(value).getInt(1);
        if (!schemas.containsKey(id)) {
            schemas.put(id, new Schema.Parser().parse(send(request("/schemas/ids/" + id)).get("schema").asText()));
        }

        var decoder = DecoderFactory.get().binaryDecoder(value, HEADER_BYTES, value.length - HEADER_BYTES, null);
        return new GenericDatumReader<GenericRecord>(schemas.get(id)).read(null, decoder);
    }

    private static HttpRequest.Builder request(String path) {
        var request = HttpRequest.newBuilder(URI.create(Settings.REGISTRY_URL + path))
            .header("Content-Type", "application/json")
            .timeout(Duration.ofSeconds(30));
        if (Settings.USER != null) {
            byte[] login = (Settings.USER + ":" + Settings.PASSWORD).getBytes(StandardCharsets.UTF_8);
            request.header("Authorization", "Basic " + Base64.getEncoder().encodeToString(login));
        }
        return request;
    }

    private JsonNode send(HttpRequest.Builder request) throws IOException, InterruptedException {
        var response = http.send(request.build(), HttpResponse.BodyHandlers.ofString());
        if (response.statusCode() != 200) {
            throw new IOException(response.uri() + ": status " + response.statusCode() + ": " + response.body());
        }
        return json.readTree(response.body());
    }

    /** Returns a TLS context that trusts the CA certificates in a PEM file. */
    private static SSLContext trust(String caFile) throws IOException, GeneralSecurityException {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        try (var pem = new FileInputStream(caFile)) {
            for (var certificate : CertificateFactory.getInstance("X.509").generateCertificates(pem)) {
                store.setCertificateEntry("ca-" + store.size(), certificate);
            }
        }

        var managers = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        managers.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(null, managers.getTrustManagers(), null);
        return context;
    }
}
