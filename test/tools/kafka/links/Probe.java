import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Runs tasks with new Java clients. test/chaos/probe_process.go describes the protocol. */
public final class Probe {
    private static final Duration POLL_TIME = Duration.ofMillis(100);

    private final Map<String, Object> config;
    private final String topic;
    private final int partitions;
    private final String name;

    private Probe(String[] args, String name, String seed) {
        this.topic = args[0];
        this.partitions = Integer.parseInt(args[1]);
        this.name = name;
        this.config = new HashMap<>(Map.of(
                "bootstrap.servers", seed,
                "security.protocol", "SASL_SSL",
                "ssl.truststore.type", "PEM",
                "ssl.truststore.location", args[2],
                "sasl.mechanism", "PLAIN",
                "sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required "
                        + "username=\"%s\" password=\"%s\";".formatted(args[3], args[4])));
    }

    public static void main(String[] args) {
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines().forEach(line -> {
            String[] words = line.split(" ");
            new Thread(() -> new Probe(args, words[0], words[2]).run(words[1], words[3])).start();
        });
        System.exit(0);
    }

    private void run(String task, String queue) {
        try {
            switch (task) {
                case "produce" -> produce(false);
                case "transact" -> produce(true);
                case "group" -> consumeAndCommit();
                case "queue" -> acceptJobs(queue);
                default -> throw new IllegalArgumentException("unknown task " + task);
            }
        } catch (RuntimeException | ExecutionException | InterruptedException error) {
            report(error.toString().replace('\n', ' '));
        }
    }

    private void report(String result) {
        System.out.println(name + " " + result);
    }

    private void produce(boolean isTransactional) throws ExecutionException, InterruptedException {
        if (isTransactional) {
            config.put("transactional.id", name);
        }

        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            if (isTransactional) {
                producer.initTransactions();
                producer.beginTransaction();
            }

            var results = new ArrayList<Future<RecordMetadata>>();
            for (int i = 0; i < partitions; i++) {
                results.add(producer.send(new ProducerRecord<>(topic, i, null, name + "-" + i)));
            }
            for (var result : results) {
                result.get();
            }

            if (isTransactional) {
                producer.commitTransaction();
            }
            report("ok");
        }
    }

    private void consumeAndCommit() {
        config.putAll(Map.of("group.id", name, "auto.offset.reset", "earliest", "enable.auto.commit", false));
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            for (var seen = new HashSet<Integer>(); seen.size() < partitions; ) {
                consumer.poll(POLL_TIME).forEach(record -> seen.add(record.partition()));
            }
            consumer.commitSync();
            report("ok");
        }
    }

    private void acceptJobs(String queue) {
        config.put("group.id", queue);
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (consumer.poll(POLL_TIME).isEmpty()
                    || consumer.commitSync().values().stream().noneMatch(Optional::isEmpty)) {
                // The poll has waited.
            }
            report("ok");
        }
    }
}
