import java.util.Objects;
import java.util.Properties;

/** The connection settings of the producer and the consumer. */
final class Settings {
    static final String USER = System.getenv("KAFKA_USER");
    static final String PASSWORD = System.getenv("KAFKA_PASSWORD");
    static final String CA_FILE = System.getenv("KAFKA_CA_FILE");
    static final String REGISTRY_URL = System.getenv().getOrDefault("REGISTRY_URL", "http://127.0.0.1:7091/registry");

    static Properties kafka() {
        var settings = new Properties();
        settings.put("bootstrap.servers", System.getenv().getOrDefault("KAFKA_BROKERS", "127.0.0.1:9092"));
        if (USER != null) {
            settings.put("security.protocol", "SASL_SSL");
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", Objects.requireNonNull(CA_FILE, "KAFKA_CA_FILE is not set"));
            settings.put("sasl.mechanism", "SCRAM-SHA-256");
            settings.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required"
                + " username=" + quote(USER) + " password=" + quote(PASSWORD) + ";");
        }
        return settings;
    }

    private static String quote(String text) {
        return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"") + '"';
    }
}
