import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.OutputStream;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;

/** A broker and the command line of Milena. What they print is appended to milena.log. */
final class MilenaEndpoint implements Endpoint {
    static final Path LOG = Path.of("milena.log");

    private final String binary;

    MilenaEndpoint(String binary) {
        this.binary = binary;
    }

    @Override
    public String serve(Map<String, String> settings, Peer client) throws IOException {
        Path directory = Files.createTempDirectory(Path.of("."), "broker");
        Properties all = new Properties();
        settings.forEach((key, value) -> all.put("listener.name.ssl." + key, value));
        all.putAll(Map.of(
                "log.dirs", directory.toString(),
                "listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
                "http.listeners", "",
                "ssl.client.auth", "required",
                "authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users", "User:" + client.subject()));
        Process broker = start("serve", "--config", write(all), "--log-level", "info");
        try (BufferedReader screen = broker.inputReader()) {
            int port = 0;
            for (String line = screen.readLine(); line != null; line = screen.readLine()) {
                if (line.contains("SSL://")) {
                    port = Integer.parseInt(line.substring(line.lastIndexOf(':') + 1).trim());
                } else if (line.contains("started")) {
                    return client.request(port);
                }
            }
            return null;
        } finally {
            broker.destroyForcibly().onExit().join();
        }
    }

    @Override
    public String connect(Map<String, String> settings, String host, Peer server)
            throws IOException {
        Properties all = new Properties();
        all.putAll(settings);
        all.put("security.protocol", "SSL");
        CompletableFuture<String> served;
        try (ServerSocket listener = Peer.listen()) {
            served = server.serve(listener);
            String address = host + ":" + listener.getLocalPort();
            Process command = start("topic", "list", "-b", address, "--command-config", write(all));
            CompletableFuture.anyOf(served, command.onExit()).join();
            command.destroyForcibly().onExit().join();
        }
        return served.join();
    }

    private Process start(String... arguments) throws IOException {
        ProcessBuilder builder = new ProcessBuilder(arguments);
        builder.command().add(0, binary);
        return builder.redirectError(ProcessBuilder.Redirect.appendTo(LOG.toFile())).start();
    }

    private static String write(Properties properties) throws IOException {
        File file = new File("milena.properties");
        try (OutputStream out = Files.newOutputStream(file.toPath())) {
            properties.store(out, null);
        }
        return file.getPath();
    }
}
