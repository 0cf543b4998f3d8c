import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import com.yammer.metrics.core.Histogram;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import kafka.Kafka;
import kafka.tools.StorageTool;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** Formats and runs a node of Apache Kafka, and serves its request times over HTTP. */
public final class TimedKafka {
    private TimedKafka() {}

    /** Takes the file of settings and the HTTP port. */
    public static void main(String[] arguments) throws IOException {
        String[] format = {"format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", arguments[0]};
        StorageTool.execute(format, System.out);
        var address = new InetSocketAddress("127.0.0.1", Integer.parseInt(arguments[1]));
        HttpServer server = HttpServer.create(address, 0);
        server.createContext("/", TimedKafka::report);
        server.start();
        Kafka.main(new String[] {arguments[0]});
    }

    /** Writes each API's name, count, total ms and maximum ms since the previous report. */
    private static void report(HttpExchange exchange) throws IOException {
        var lines = new StringBuilder();
        KafkaYammerMetrics.defaultRegistry().allMetrics().forEach((name, metric) -> {
            if (name.getName().equals("TotalTimeMs") && metric instanceof Histogram times) {
                String api = name.getScope().replace("request.", "");
                lines.append(api + " " + times.count() + " " + times.sum() + " " + times.max());
                lines.append('\n');
                times.clear();
            }
        });
        exchange.sendResponseHeaders(200, 0);
        exchange.getResponseBody().write(lines.toString().getBytes(StandardCharsets.UTF_8));
        exchange.close();
    }
}
