import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Prints the records of a topic, like an application that is busy during a reset. After COUNT records, it stops
 * polling and commits its positions again and again, until that has failed for several seconds.
 *
 * <p>Usage: LateCommit SEEDS GROUP TOPIC COUNT classic|consumer listener|none
 */
public class LateCommit {
    private static final int FAILURES_MAX = 25;

    /** With a listener, a removed KIP-848 member rejoins in the next poll instead of in the background. */
    private record Listener() implements ConsumerRebalanceListener {
        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
    }

    public static void main(String[] args) throws InterruptedException {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "group.id", args[1],
            "group.protocol", args[4], "enable.auto.commit", "false");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            if (args[5].equals("listener")) {
                consumer.subscribe(List.of(args[2]), new Listener());
            } else {
                consumer.subscribe(List.of(args[2]));
            }

            Map<TopicPartition, OffsetAndMetadata> positions = new HashMap<>();
            for (int read = 0; read < Integer.parseInt(args[3]); ) {
                var records = consumer.poll(Duration.ofSeconds(1));
                records.forEach(r -> System.out.println(r.value()));
                positions.putAll(records.nextOffsets());
                read += records.count();
            }

            for (int failures = 0; failures < FAILURES_MAX; Thread.sleep(200)) {
                try {
                    consumer.commitSync(positions);
                } catch (CommitFailedException e) {
                    failures++;
                }
            }

            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                records.forEach(r -> System.out.println(r.value()));
                consumer.commitSync(records.nextOffsets());
            }
        }
    }
}
