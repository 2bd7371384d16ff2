import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.avro.Schema;

/** Reads one schema per line, and prints it as Java's clients send it, or INVALID. */
public class Print {
    public static void main(String[] args) {
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            try {
                System.out.println(new Schema.Parser().setValidateDefaults(false).parse(line));
            } catch (RuntimeException e) {
                System.out.println("INVALID");
            }
        });
    }
}
