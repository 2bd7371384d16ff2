import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs the transactions that transactions.go describes, and prints what a consumer then reads.
 *
 * <p>Usage: java Transactions.java SEEDS TOPIC
 */
public class Transactions {
    static String seeds;
    static String topic; // also the transactional ID and the consumer group
    static List<TopicPartition> partitions;
    static final Map<TopicPartition, Long> lastOffsets = new HashMap<>();

    public static void main(String[] args) throws Exception {
        seeds = args[0];
        topic = args[1];
        partitions = List.of(new TopicPartition(topic, 0), new TopicPartition(topic, 1));
        Map<String, Object> config = Map.of("bootstrap.servers", seeds, "group.id", topic, "enable.auto.commit", false,
                "isolation.level", "read_committed", "max.partition.fetch.bytes", 1, "fetch.max.wait.ms", 10);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            produce(consumer);
            for (var partition : partitions) {
                consumer.assign(List.of(partition));
                consumer.seek(partition, 0);
                // The position must pass the last aborted record and its marker.
                while (consumer.position(partition) < lastOffsets.get(partition) + 2) {
                    consumer.poll(Duration.ofMillis(100)).forEach(record -> System.out.println(record.value()));
                }
            }
            System.out.println("offset " + consumer.committed(Set.of(partitions.get(0))).get(partitions.get(0)).offset());
        }
    }

    static void produce(KafkaConsumer<String, String> consumer) throws Exception {
        try (var first = newProducer()) {
            begin(first, "committed");
            first.sendOffsetsToTransaction(offset(1), consumer.groupMetadata());
            first.commitTransaction();
            begin(first, "aborted");
            first.abortTransaction();
            begin(first, "across restart");
            System.in.readAllBytes();
            first.commitTransaction();
            begin(first, "after restart");
            first.sendOffsetsToTransaction(offset(2), consumer.groupMetadata());
            first.commitTransaction();
            begin(first, "fenced");
            first.sendOffsetsToTransaction(offset(3), consumer.groupMetadata());
            try (var second = newProducer()) {
                try {
                    first.commitTransaction();
                } catch (ProducerFencedException e) {
                    System.out.println("commit rejected");
                }
                begin(second, "last");
                second.commitTransaction();
                begin(second, "aborted");
                second.sendOffsetsToTransaction(offset(4), consumer.groupMetadata());
                second.abortTransaction();
            }
        }
    }

    static KafkaProducer<String, String> newProducer() {
        Map<String, Object> config = Map.of("bootstrap.servers", seeds, "transactional.id", topic, "transaction.timeout.ms", 300_000);
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    /** Begins a transaction, and writes the value to each partition. */
    static void begin(KafkaProducer<String, String> producer, String value) throws Exception {
        producer.beginTransaction();
        for (var partition : partitions) {
            lastOffsets.put(partition, producer.send(new ProducerRecord<>(topic, partition.partition(), null, value)).get().offset());
        }
    }

    static Map<TopicPartition, OffsetAndMetadata> offset(long offset) {
        return Map.of(partitions.get(0), new OffsetAndMetadata(offset));
    }
}
