import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.ArrayList;
import java.util.List;

import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.data.Record;
import org.apache.iceberg.hadoop.HadoopCatalog;
import org.apache.iceberg.io.CloseableIterable;

/**
 * Reads the Iceberg table shop.orders once a second, and writes the column "id" of each row to a
 * file. The arguments are the warehouse directory and that file.
 */
public final class Main {
    private static final TableIdentifier TABLE = TableIdentifier.of("shop", "orders");

    private Main() {}

    public static void main(String[] args) throws IOException, InterruptedException {
        try (HadoopCatalog catalog = new HadoopCatalog(new Configuration(), args[0])) {
            while (true) {
                if (catalog.tableExists(TABLE)) {
                    Path temporary = Files.write(Path.of(args[1] + ".new"), readIds(catalog));
                    Files.move(temporary, Path.of(args[1]), StandardCopyOption.ATOMIC_MOVE);
                }
                Thread.sleep(1000);
            }
        }
    }

    private static List<String> readIds(HadoopCatalog catalog) throws IOException {
        List<String> ids = new ArrayList<>();
        try (CloseableIterable<Record> rows = IcebergGenerics.read(catalog.loadTable(TABLE)).build()) {
            for (Record row : rows) {
                ids.add(String.valueOf(row.getField("id")));
            }
        }
        return ids;
    }
}
