import java.util.Map;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.Schema;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.jdbc.JdbcCatalog;
import org.apache.iceberg.types.Types;

/** Creates the table, or prints its ids. The arguments are create|read, URI and WAREHOUSE. */
public final class IcebergTable {
    private IcebergTable() {}

    public static void main(String[] arguments) throws Exception {
        var name = TableIdentifier.of("shop", "orders");
        try (var catalog = new JdbcCatalog()) {
            catalog.setConf(new Configuration());
            catalog.initialize("iceberg", Map.of("uri", arguments[1], "warehouse", arguments[2]));
            if (arguments[0].equals("create")) {
                var id = Types.NestedField.required(1, "id", Types.LongType.get());
                catalog.createTable(name, new Schema(id));
                return;
            }
            try (var rows = IcebergGenerics.read(catalog.loadTable(name)).build()) {
                rows.forEach(row -> System.out.println(row.getField("id")));
            }
        }
    }
}
