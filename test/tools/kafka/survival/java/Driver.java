import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Drives the Java client. test/kafka/survival/doc.go describes the protocol. */
public final class Driver {
    private static final int PARTITIONS = 3;
    private static final String INPUT_TOPIC = "input";
    private static final long SEND_GAP_MILLIS = 3;

    private final String seeds;
    private final Map<String, KafkaProducer<String, String>> producers = new ConcurrentHashMap<>();

    private Driver(String seeds) {
        this.seeds = seeds;
    }

    public static void main(String[] args) throws IOException {
        var driver = new Driver(args[0]);
        var threads = Executors.newCachedThreadPool();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));

        var build = new Properties();
        build.load(KafkaProducer.class.getResourceAsStream("/kafka/kafka-version.properties"));
        report("-", "version", build.getProperty("version"));

        input.lines().forEach(line -> threads.execute(() -> driver.respond(line.split(" "))));
        System.exit(0);
    }

    private static void report(String name, String kind, Object text) {
        System.out.println(name + " " + kind + " " + text.toString().replace('\n', ' '));
    }

    private static Throwable rootCause(Throwable error) {
        return error.getCause() == null ? error : rootCause(error.getCause());
    }

    private void respond(String[] words) {
        try {
            execute(words[0], words[1], List.of(words).subList(2, words.length));
            report(words[0], "ok", "");
        } catch (TimeoutException error) {
            report(words[0], "retriable", error);
        } catch (RuntimeException | ExecutionException | InterruptedException error) {
            report(words[0], "error", rootCause(error));
        }
    }

    private void execute(String name, String command, List<String> args)
            throws ExecutionException, InterruptedException {
        switch (command) {
            case "producer" -> startProducer(name, args);
            case "consumer" -> startConsumer(name, args);
            case "share-consumer" -> startShareConsumer(name);
            case "begin" -> producers.get(name).beginTransaction();
            case "send" -> send(name, args);
            case "offset" -> sendOffset(name, Long.parseLong(args.get(0)));
            case "commit" -> producers.get(name).commitTransaction();
            case "abort" -> producers.get(name).abortTransaction();
            default -> throw new IllegalArgumentException("unknown command " + command);
        }
    }

    private void startProducer(String name, List<String> timeout) {
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", seeds, "client.id", name));
        if (!timeout.isEmpty()) {
            config.put("transactional.id", name);
            config.put("transaction.timeout.ms", timeout.get(0));
        }

        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producers.put(name, producer);
        if (!timeout.isEmpty()) {
            producer.initTransactions();
        }
    }

    private void send(String name, List<String> numbers) throws ExecutionException, InterruptedException {
        var results = new ArrayList<Future<RecordMetadata>>();
        for (String number : numbers) {
            var record = new ProducerRecord<String, String>(name, Integer.parseInt(number) % PARTITIONS, null, number);
            results.add(producers.get(name).send(record, (metadata, error) -> {
                if (error == null) {
                    report(name, "record", number);
                }
            }));
            Thread.sleep(SEND_GAP_MILLIS);
        }

        for (var result : results) {
            result.get();
        }
    }

    // Only this deprecated constructor names a consumer group without running a consumer.
    @SuppressWarnings("removal")
    private void sendOffset(String name, long offset) {
        var offsets = Map.of(new TopicPartition(INPUT_TOPIC, 0), new OffsetAndMetadata(offset));
        producers.get(name).sendOffsetsToTransaction(offsets, new ConsumerGroupMetadata(name));
    }

    private void startConsumer(String name, List<String> rack) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", seeds,
                "group.id", name,
                "group.protocol", System.getProperty("group.protocol", "classic"),
                "auto.offset.reset", "earliest",
                "client.rack", String.join("", rack));
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());

        consumer.subscribe(List.of(INPUT_TOPIC));
        new Thread(() -> consume(name, consumer::poll)).start();
    }

    private void startShareConsumer(String name) {
        Map<String, Object> config = Map.of("bootstrap.servers", seeds, "group.id", name);
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());

        consumer.subscribe(List.of(INPUT_TOPIC));
        new Thread(() -> consume(name, consumer::poll)).start();
    }

    private static void consume(String name, Function<Duration, ConsumerRecords<String, String>> poll) {
        while (true) {
            try {
                poll.apply(Duration.ofSeconds(1)).forEach(record -> report(name, "record", record.value()));
            } catch (KafkaException error) {
                report(name, "warning", error);
            }
        }
    }
}
