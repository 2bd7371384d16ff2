import java.io.IOException;
import java.io.Reader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.SortedSet;
import java.util.TreeSet;

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.KGroupedStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.TimeWindows;

/**
 * A Kafka Streams application that collects the event IDs of each key in two state stores: one for
 * all time, and one for each one-minute window. It writes every new value to an output topic.
 *
 * <p>The values are sets, so an event that is processed twice does not change the result. The only
 * argument is the path of a properties file.
 */
public final class Main {
    /** An event with this value deletes its key from the store for all time. */
    private static final String DELETE = "delete";

    private Main() {}

    public static void main(String[] args) throws IOException {
        Properties properties = new Properties();
        try (Reader file = Files.newBufferedReader(Path.of(args[0]))) {
            properties.load(file);
        }
        KafkaStreams streams = new KafkaStreams(buildTopology(), properties);
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        streams.start();
    }

    private static Topology buildTopology() {
        StreamsBuilder builder = new StreamsBuilder();
        KGroupedStream<String, String> events =
            builder.stream("events", Consumed.with(Serdes.String(), Serdes.String())).groupByKey();

        events.aggregate(() -> "", (key, event, ids) -> event.equals(DELETE) ? null : add(ids, event), Materialized.as("totals"))
            .toStream()
            .to("totals", Produced.with(Serdes.String(), Serdes.String()));

        events.windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMinutes(1), Duration.ofHours(1)))
            .aggregate(() -> "", (key, event, ids) -> event.equals(DELETE) ? ids : add(ids, event), Materialized.as("windows"))
            .toStream((windowed, ids) -> windowed.key() + "@" + windowed.window().start())
            .to("windows", Produced.with(Serdes.String(), Serdes.String()));
        return builder.build();
    }

    /** Adds an ID to a set, which is written as sorted IDs with spaces between them. */
    private static String add(String ids, String id) {
        SortedSet<String> set = new TreeSet<>(List.of((ids + " " + id).trim().split(" ")));
        return String.join(" ", set);
    }
}
