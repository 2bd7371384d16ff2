import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.cli.ConnectDistributed;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.ConnectorTransactionBoundaries;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/**
 * A distributed Kafka Connect worker with one source connector on its class path. The only argument
 * is the path of the worker's properties file.
 */
public final class Main {
    private Main() {}

    public static void main(String[] args) {
        ConnectDistributed.main(args);
    }

    /**
     * Copies the lines of the file "input.file" to the topic "output". A line has a key, a space and a
     * value. The connector leaves its transaction open while the file "pause.file" exists.
     */
    public static final class LineConnector extends SourceConnector {
        private Map<String, String> settings;

        @Override
        public void start(Map<String, String> settings) {
            this.settings = settings;
        }

        @Override
        public Class<? extends Task> taskClass() {
            return LineTask.class;
        }

        @Override
        public List<Map<String, String>> taskConfigs(int maxTasks) {
            return List.of(settings);
        }

        @Override
        public ExactlyOnceSupport exactlyOnceSupport(Map<String, String> settings) {
            return ExactlyOnceSupport.SUPPORTED;
        }

        @Override
        public ConnectorTransactionBoundaries canDefineTransactionBoundaries(Map<String, String> settings) {
            return ConnectorTransactionBoundaries.SUPPORTED;
        }

        @Override
        public ConfigDef config() {
            return new ConfigDef();
        }

        @Override
        public String version() {
            return "1";
        }

        @Override
        public void stop() {}
    }

    /** The task of a LineConnector. Its source offset is the number of lines that it has copied. */
    public static final class LineTask extends SourceTask {
        private static final Map<String, String> SOURCE_PARTITION = Map.of("file", "input");
        private static final String LINES = "lines";
        private static final int LINES_PER_POLL_MAX = 100;

        private Path inputFile;
        private Path pauseFile;
        private int copied;

        @Override
        public void start(Map<String, String> settings) {
            inputFile = Path.of(settings.get("input.file"));
            pauseFile = Path.of(settings.get("pause.file"));
            Map<String, Object> offset = context.offsetStorageReader().offset(SOURCE_PARTITION);
            copied = offset == null ? 0 : ((Number) offset.get(LINES)).intValue();
        }

        @Override
        public List<SourceRecord> poll() throws InterruptedException {
            List<String> lines = readCompleteLines();
            List<SourceRecord> records = new ArrayList<>();
            while (copied < lines.size() && records.size() < LINES_PER_POLL_MAX) {
                String[] fields = lines.get(copied++).split(" ");
                records.add(new SourceRecord(SOURCE_PARTITION, Map.of(LINES, copied), "output",
                    Schema.STRING_SCHEMA, fields[0], Schema.STRING_SCHEMA, fields[1]));
            }
            if (records.isEmpty()) {
                Thread.sleep(20);
            } else if (!Files.exists(pauseFile)) {
                context.transactionContext().commitTransaction(records.get(records.size() - 1));
            }
            return records;
        }

        /** Omits a last line that is still being written. */
        private List<String> readCompleteLines() {
            try {
                String text = Files.readString(inputFile);
                return text.substring(0, text.lastIndexOf('\n') + 1).lines().toList();
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }

        @Override
        public String version() {
            return "1";
        }

        @Override
        public void stop() {}
    }
}
