import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/** Copies the orders to files and to a topic. The argument is the directory of its files. */
public final class SparkCopies {
    private SparkCopies() {}

    public static void main(String[] arguments) throws Exception {
        Path directory = Path.of(arguments[0]);
        SparkSession spark = SparkSession.builder()
            .master("local[2]")
            .config("spark.ui.enabled", "false")
            .config("spark.driver.host", "127.0.0.1")
            .config("spark.sql.warehouse.dir", directory.resolve("warehouse").toString())
            .getOrCreate();
        var orders = spark.readStream()
            .format("kafka")
            .options(readOptions(directory.resolve("source.properties")))
            .load()
            .selectExpr("CAST(value AS STRING)");
        for (String format : new String[] {"text", "kafka"}) {
            orders.writeStream()
                .format(format)
                .options(readOptions(directory.resolve(format + ".properties")))
                .option("checkpointLocation", directory.resolve(format + "-checkpoint").toString())
                .trigger(Trigger.ProcessingTime(1000))
                .start();
        }
        spark.streams().awaitAnyTermination();
    }

    private static Map<String, String> readOptions(Path file) throws IOException {
        Properties properties = new Properties();
        try (var reader = Files.newBufferedReader(file)) {
            properties.load(reader);
        }
        Map<String, String> options = new HashMap<>();
        properties.forEach((key, value) -> options.put((String) key, (String) value));
        return options;
    }
}
