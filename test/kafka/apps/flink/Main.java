import java.io.IOException;
import java.io.Reader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collection;
import java.util.Properties;

import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.connector.sink2.Committer;
import org.apache.flink.api.connector.sink2.CommitterInitContext;
import org.apache.flink.api.connector.sink2.Sink;
import org.apache.flink.api.connector.sink2.SinkWriter;
import org.apache.flink.api.connector.sink2.StatefulSinkWriter;
import org.apache.flink.api.connector.sink2.SupportsCommitter;
import org.apache.flink.api.connector.sink2.SupportsWriterState;
import org.apache.flink.api.connector.sink2.WriterInitContext;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ConfigurationUtils;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaCommittable;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.KafkaWriterState;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.core.io.SimpleVersionedSerializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * A Flink job that copies the topic "input" to the topic "output" with an EXACTLY_ONCE sink. An input
 * value has the output's key, a space and the output's value.
 *
 * <p>The arguments are the path of a properties file with Flink's configuration, the bootstrap
 * servers, the naming strategy for transactional IDs, and the path of a pause file.
 */
public final class Main {
    private Main() {}

    public static void main(String[] args) throws IOException {
        Properties properties = new Properties();
        try (Reader file = Files.newBufferedReader(Path.of(args[0]))) {
            properties.load(file);
        }
        Configuration configuration = ConfigurationUtils.createConfiguration(properties);
        StreamExecutionEnvironment environment = StreamExecutionEnvironment.createLocalEnvironment(configuration);
        environment.fromSource(buildSource(args[1]), WatermarkStrategy.noWatermarks(), "input")
            .sinkTo(new PausingSink(buildSink(args[1], TransactionNamingStrategy.valueOf(args[2])), args[3]));
        try {
            environment.execute();
        } catch (Exception e) {
            e.printStackTrace();
        }
        Runtime.getRuntime().halt(1); // The input is unbounded, so the job ends only if it fails.
    }

    private static KafkaSource<String> buildSource(String servers) {
        return KafkaSource.<String>builder()
            .setBootstrapServers(servers)
            .setGroupId("copier")
            .setTopics("input")
            .setStartingOffsets(OffsetsInitializer.earliest())
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
    }

    /** The sink keeps Flink's default transaction timeout of one hour. */
    private static KafkaSink<String> buildSink(String servers, TransactionNamingStrategy naming) {
        return KafkaSink.<String>builder()
            .setBootstrapServers(servers)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("copier")
            .setTransactionNamingStrategy(naming)
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                .setTopic("output")
                .setKeySerializationSchema((String line) -> field(line, 0))
                .setValueSerializationSchema((String line) -> field(line, 1))
                .build())
            .build();
    }

    private static byte[] field(String line, int index) {
        return line.split(" ")[index].getBytes(StandardCharsets.UTF_8);
    }

    /** A KafkaSink whose first subtask has a PausingCommitter. */
    private record PausingSink(KafkaSink<String> sink, String pauseFile)
        implements Sink<String>, SupportsWriterState<String, KafkaWriterState>, SupportsCommitter<KafkaCommittable> {

        @Override
        public Committer<KafkaCommittable> createCommitter(CommitterInitContext context) throws IOException {
            Committer<KafkaCommittable> committer = sink.createCommitter(context);
            return context.getTaskInfo().getIndexOfThisSubtask() == 0 ? new PausingCommitter(committer, Path.of(pauseFile)) : committer;
        }

        @Override
        public SinkWriter<String> createWriter(WriterInitContext context) throws IOException {
            return sink.createWriter(context);
        }

        @Override
        public StatefulSinkWriter<String, KafkaWriterState> restoreWriter(WriterInitContext context, Collection<KafkaWriterState> states)
            throws IOException {
            return sink.restoreWriter(context, states);
        }

        @Override
        public SimpleVersionedSerializer<KafkaWriterState> getWriterStateSerializer() {
            return sink.getWriterStateSerializer();
        }

        @Override
        public SimpleVersionedSerializer<KafkaCommittable> getCommittableSerializer() {
            return sink.getCommittableSerializer();
        }
    }

    /**
     * Waits between the completion of a checkpoint and the commit of its transaction while the pause
     * file exists. It writes the transaction's producer ID and a newline to that file.
     */
    private record PausingCommitter(Committer<KafkaCommittable> committer, Path pauseFile) implements Committer<KafkaCommittable> {
        @Override
        public void commit(Collection<CommitRequest<KafkaCommittable>> requests) throws IOException, InterruptedException {
            if (!requests.isEmpty() && Files.exists(pauseFile)) {
                Files.writeString(pauseFile, requests.iterator().next().getCommittable().getProducerId() + "\n");
                while (Files.exists(pauseFile)) {
                    Thread.sleep(20);
                }
            }
            committer.commit(requests);
        }

        @Override
        public void close() throws IOException {
            try {
                committer.close();
            } catch (Exception e) {
                throw new IOException("closing the Kafka committer", e);
            }
        }
    }
}
