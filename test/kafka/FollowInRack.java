import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Prints the offset and key of each record of partition 0 until it is killed.
 *
 * <p>Usage: java FollowInRack.java SEEDS TOPIC RACK
 */
public class FollowInRack {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "client.rack", args[2], "auto.offset.reset", "none");
        var partition = new TopicPartition(args[1], 0);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            while (true) {
                for (var record : consumer.poll(Duration.ofMillis(500))) {
                    System.out.println(record.offset() + " " + record.key());
                }
            }
        }
    }
}
