import java.io.IOException;
import java.io.Reader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/**
 * A Kafka Streams application that counts the records of each key in the topic "input", and writes
 * every new count to the topic "output".
 *
 * <p>The arguments are the paths of a properties file and of a pause file. While the pause file
 * exists, the application stops after it has written a count that is a multiple of 10, and so leaves
 * its transaction open.
 */
public final class Main {
    private Main() {}

    public static void main(String[] args) throws IOException {
        Properties properties = new Properties();
        try (Reader file = Files.newBufferedReader(Path.of(args[0]))) {
            properties.load(file);
        }
        KafkaStreams streams = new KafkaStreams(buildTopology(Path.of(args[1])), properties);
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        streams.start();
    }

    private static Topology buildTopology(Path pauseFile) {
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, Long> counts = builder.stream("input", Consumed.with(Serdes.String(), Serdes.String()))
            .groupByKey()
            .count(Materialized.as("counts"))
            .toStream();

        // A record passes through the two branches in this order.
        counts.mapValues(count -> count.toString()).to("output", Produced.with(Serdes.String(), Serdes.String()));
        counts.foreach((key, count) -> {
            while (count % 10 == 0 && Files.exists(pauseFile)) {
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(20));
            }
        });
        return builder.build();
    }
}
