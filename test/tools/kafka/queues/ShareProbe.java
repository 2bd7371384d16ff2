import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Measures the share groups of a new three-broker cluster. Usage: ShareProbe SEEDS SCENARIO...
 *
 * <p>Each scenario creates a topic and a group with its own name, and prints lines of the form
 * "SCENARIO.FIGURE NUMBER".
 */
public final class ShareProbe {
    /** How long a scenario waits for a record that may never be delivered. */
    private static final Duration STALL = Duration.ofSeconds(Long.getLong("stall.seconds", 5));
    /** The value of share.retry.backoff.ms. */
    private static final String BACKOFF_MILLIS = System.getProperty("backoff.ms");

    private static final Duration TIMEOUT = Duration.ofMinutes(1);
    private static final String VALUE = "x".repeat(100);
    private static final Map<String, String> ONE_RECORD =
            Map.of("share.acquire.mode", "record_limit", "max.poll.records", "1");

    private final String seeds;
    private final Admin admin;
    private final String name;

    private ShareProbe(String seeds, Admin admin, String name) {
        this.seeds = seeds;
        this.admin = admin;
        this.name = name;
    }

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });

        try (var admin = Admin.create(Map.of("bootstrap.servers", args[0]))) {
            for (String scenario : List.of(args).subList(1, args.length)) {
                new ShareProbe(args[0], admin, scenario).run();
            }
        }
    }

    private void run() throws Exception {
        long start = nowMillis();
        switch (name) {
            case "slowRecord" -> slowRecord();
            case "slowWorker" -> slowWorker();
            case "release" -> release();
            case "deadLetterMissing" -> deadLetterMissing();
            default -> throw new IllegalArgumentException("unknown scenario " + name);
        }
        report("totalSeconds", (nowMillis() - start) / 1000);
    }

    private void slowRecord() throws Exception {
        int following = 19_999;
        createQueue(1, Map.of());
        produce(0, 1 + following);

        try (var slow = subscribe(ONE_RECORD); var fast = subscribe(Map.of())) {
            receive(slow);
            report("finished", acknowledgeUntilStall(fast, receive(fast), following, AcknowledgeType.ACCEPT));
        }
    }

    private void slowWorker() throws Exception {
        createQueue(4, Map.of());
        produce(0, 1);

        var finished = new AtomicInteger();
        var isStopping = new AtomicBoolean();
        var workers = new ArrayList<Thread>();
        try (var stuck = subscribe(ONE_RECORD)) {
            receive(stuck);
            for (int i = 0; i < 3; i++) {
                workers.add(new Thread(() -> work(finished, isStopping)));
                workers.get(i).start();
            }

            for (int partition = 0; partition < 4; partition++) {
                produce(partition, partition == 0 ? 99 : 100);
            }

            report("finished", awaitCount(finished, 399));
            isStopping.set(true);
            for (var worker : workers) {
                worker.join();
            }
        }
    }

    private void work(AtomicInteger finished, AtomicBoolean isStopping) {
        try (var consumer = subscribe(ONE_RECORD)) {
            while (!isStopping.get()) {
                finished.addAndGet(commit(consumer, consumer.poll(Duration.ofMillis(100)), AcknowledgeType.ACCEPT));
            }
        }
    }

    /** Returns the count once it has reached the goal or has stalled. */
    private static int awaitCount(AtomicInteger count, int goal) throws InterruptedException {
        int seen = 0;
        long changedAt = nowMillis();
        while (seen < goal && nowMillis() - changedAt < STALL.toMillis()) {
            Thread.sleep(50);
            if (count.get() > seen) {
                seen = count.get();
                changedAt = nowMillis();
            }
        }
        return seen;
    }

    private void release() throws Exception {
        createQueue(1, Map.of("share.retry.backoff.ms", BACKOFF_MILLIS));
        produce(0, 1);

        try (var consumer = subscribe(Map.of())) {
            var first = receive(consumer);
            long start = nowMillis();
            int attempts = acknowledgeUntilStall(consumer, first, 5, AcknowledgeType.RELEASE);

            report("millis", nowMillis() - start);
            report("attempts", attempts + consumer.poll(Duration.ofSeconds(2)).count());
        }
    }

    private void deadLetterMissing() throws Exception {
        String topic = "dlq." + name;
        createQueue(1, Map.of("errors.deadletterqueue.topic.name", topic));
        produce(0, 1);

        try (var consumer = subscribe(Map.of())) {
            commit(consumer, receive(consumer), AcknowledgeType.REJECT);
        }
        Thread.sleep(3000); // The broker's first write must fail.
        createTopic(topic, 1, Map.of("errors.deadletterqueue.group.enable", "true"));

        Map<String, Object> config = Map.of("bootstrap.servers", seeds, "auto.offset.reset", "earliest");
        try (var reader = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            reader.assign(List.of(new TopicPartition(topic, 0)));
            report("letters", reader.poll(STALL.multipliedBy(2)).count());
        }
    }

    /** Returns the number of deliveries once it has reached the goal or has stalled. */
    private static int acknowledgeUntilStall(KafkaShareConsumer<String, String> consumer,
            ConsumerRecords<String, String> first, int goal, AcknowledgeType type) {
        int latest = commit(consumer, first, type);
        int total = latest;
        while (latest > 0 && total < goal) {
            latest = commit(consumer, consumer.poll(STALL), type);
            total += latest;
        }
        return total;
    }

    private static int commit(KafkaShareConsumer<String, String> consumer, ConsumerRecords<String, String> records,
            AcknowledgeType type) {
        records.forEach(record -> consumer.acknowledge(record, type));
        for (var error : consumer.commitSync().values()) {
            if (error.isPresent()) {
                throw error.get();
            }
        }
        return records.count();
    }

    private static ConsumerRecords<String, String> receive(KafkaShareConsumer<String, String> consumer) {
        var records = consumer.poll(TIMEOUT);
        if (records.isEmpty()) {
            throw new IllegalStateException("no record arrived within " + TIMEOUT);
        }
        return records;
    }

    private KafkaShareConsumer<String, String> subscribe(Map<String, String> overrides) {
        var config = new HashMap<String, Object>(
                Map.of("bootstrap.servers", seeds, "group.id", name, "share.acknowledgement.mode", "explicit"));
        config.putAll(overrides);

        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        return consumer;
    }

    private void createQueue(int partitions, Map<String, String> overrides) throws Exception {
        var config = new HashMap<>(overrides);
        config.put("share.auto.offset.reset", "earliest");
        config.put("share.record.lock.duration.ms", "60000"); // A held record must stay locked.

        var changes = config.entrySet().stream()
                .map(e -> new AlterConfigOp(new ConfigEntry(e.getKey(), e.getValue()), AlterConfigOp.OpType.SET))
                .toList();
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), changes)).all().get();
        createTopic(name, partitions, Map.of());
    }

    private void createTopic(String topic, int partitions, Map<String, String> config) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, partitions, (short) 3).configs(config))).all().get();
    }

    private void produce(int partition, int count) throws Exception {
        var failure = new AtomicReference<Exception>();
        var record = new ProducerRecord<String, String>(name, partition, null, VALUE);
        Map<String, Object> config = Map.of("bootstrap.servers", seeds, "linger.ms", 50);

        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(record).get(); // Waits until the new partition has a leader.
            for (int i = 1; i < count; i++) {
                producer.send(record, (metadata, error) -> failure.compareAndSet(null, error));
            }
        }

        if (failure.get() != null) {
            throw failure.get();
        }
    }

    private void report(String figure, long value) {
        System.out.println(name + "." + figure + " " + value);
    }

    private static long nowMillis() {
        return System.nanoTime() / 1_000_000;
    }
}
