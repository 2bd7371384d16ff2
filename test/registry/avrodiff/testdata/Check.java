import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Reads lines of the form READER tab WRITER, and prints COMPATIBLE or INCOMPATIBLE for each. */
public class Check {
    public static void main(String[] args) {
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            String[] pair = line.split("\t");
            Schema reader = new Schema.Parser().parse(pair[0]);
            Schema writer = new Schema.Parser().parse(pair[1]);
            System.out.println(SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType());
        });
    }
}
