import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Prints the records of partition 0 from each start offset up to the end offset.
 *
 * <p>Usage: java ReadOffsets.java SEEDS TOPIC END START...
 */
public class ReadOffsets {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "auto.offset.reset", "none", "fetch.max.wait.ms", 10);
        var partition = new TopicPartition(args[1], 0);
        long end = Long.parseLong(args[2]);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            for (int i = 3; i < args.length; i++) {
                consumer.seek(partition, Long.parseLong(args[i]));
                while (consumer.position(partition) < end) {
                    for (var record : consumer.poll(Duration.ofMillis(500))) {
                        System.out.println(record.offset() + " " + record.key() + " " + record.value());
                    }
                }
            }
        }
    }
}
