import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints each order, as a member of the consumer group "billing". */
public final class Consume {
    private static volatile boolean stopping;

    public static void main(String[] args) throws Exception {
        var registry = new Registry();
        var settings = Settings.kafka();
        settings.put("group.id", "billing");
        settings.put("auto.offset.reset", "earliest");
        settings.put("enable.auto.commit", "false");

        // After Ctrl-C, the JVM waits until the consumer has left the group.
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            closed.join();
        }));

        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of("orders"));
            while (!stopping) {
                var records = consumer.poll(Duration.ofMillis(500));
                for (var record : records) {
                    System.out.println(record.key() + " ordered " + registry.decode(record.value()).get("item"));
                }
                if (!records.isEmpty()) {
                    consumer.commitSync();
                }
            }
        } finally {
            closed.complete(null);
        }
    }
}
