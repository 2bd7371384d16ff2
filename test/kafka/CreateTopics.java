import java.io.FileReader;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;

/**
 * Creates topics one after another. Unlike kafka-topics.sh, it keeps the admin client's retries
 * after a quota violation.
 *
 * <p>Usage: CreateTopics BROKERS PROPERTIES_FILE PREFIX PARTITIONS...
 */
public class CreateTopics {
  public static void main(String[] args) throws Exception {
    Properties properties = new Properties();
    try (FileReader file = new FileReader(args[1])) {
      properties.load(file);
    }
    properties.put("bootstrap.servers", args[0]);

    try (Admin admin = Admin.create(properties)) {
      for (int i = 3; i < args.length; i++) {
        NewTopic topic = new NewTopic(args[2] + i, Integer.parseInt(args[i]), (short) 1);
        admin.createTopics(List.of(topic)).all().get();
      }
    }
  }
}
