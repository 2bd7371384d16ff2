import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A worker of test/kafka/queues, which describes the output. Usage: ShareWorker SEEDS QUEUE */
public final class ShareWorker {
    private static final int WORK_MILLIS = 20;

    public static void main(String[] args) throws InterruptedException {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", args[1],
                "share.acknowledgement.mode", "explicit", "max.poll.records", 10);
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(args[1]));

        while (true) {
            var records = consumer.poll(Duration.ofSeconds(1));
            long receivedAt = System.currentTimeMillis();

            Thread.sleep(WORK_MILLIS);
            records.forEach(consumer::acknowledge);
            var errors = consumer.commitSync().values();
            boolean isConfirmed = !errors.isEmpty() && errors.stream().allMatch(Optional::isEmpty);

            for (var record : records) {
                System.out.println("job " + record.value() + " " + receivedAt + " " + isConfirmed);
            }
        }
    }
}
