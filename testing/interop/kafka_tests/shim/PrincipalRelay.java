package shim;

import java.io.Closeable;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.stream.Collectors;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.utils.Utils;

/**
 * Replaces the plug-in by which the authorizer's tests give each plaintext listener a principal.
 * The node requires SASL on another port, and the relay authenticates each client there.
 */
final class PrincipalRelay {
    private static final String BUILDER =
        "kafka.api.AbstractAuthorizerIntegrationTest$PrincipalBuilder";
    private static final String JAAS =
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"broker\""
            + " password=\"test\" user_broker=\"test\" user_client=\"test\";";
    private static final short VERSION = 1;
    private static final Queue<PrincipalRelay> OPEN = new ConcurrentLinkedQueue<>();

    private final ServerSocket server;
    private final String user;
    private final int target = Ports.next();

    private PrincipalRelay(int port, String user) throws IOException {
        this.server = new ServerSocket(port, 0, InetAddress.getLoopbackAddress());
        this.user = user;
        runInBackground(server, this::accept);
    }

    /** If the settings name the plug-in, rewrites them and starts relays on their ports. */
    static void install(Properties settings, Map<String, Integer> ports) throws IOException {
        if (!settings.remove("principal.builder.class", BUILDER)) {
            return;
        }
        List<String> names = List.of("client", "broker", "controller", "nodes");
        names.forEach(
            name -> settings.put("listener.name." + name + ".plain.sasl.jaas.config", JAAS));
        settings.put("listener.security.protocol.map", names.stream()
            .map(name -> name.toUpperCase(Locale.ROOT) + ":SASL_PLAINTEXT")
            .collect(Collectors.joining(",")));
        settings.put("sasl.enabled.mechanisms", "PLAIN");
        settings.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
        settings.put("sasl.mechanism.controller.protocol", "PLAIN");
        if (!ports.containsKey("CLIENT")) {
            return;
        }
        var client = new PrincipalRelay(ports.get("CLIENT"), "client");
        var broker = new PrincipalRelay(ports.get("BROKER"), "broker");
        String nodes = "NODES://localhost:" + Ports.next();
        settings.put("inter.broker.listener.name", "NODES");
        settings.put("advertised.listeners", settings.get("advertised.listeners") + "," + nodes);
        settings.put("listeners", "CLIENT://localhost:%d,BROKER://localhost:%d,%s"
            .formatted(client.target, broker.target, nodes));
        OPEN.addAll(List.of(client, broker));
    }

    static Optional<String> superuserAddress() {
        return OPEN.stream().filter(relay -> relay.user.equals("broker"))
            .map(relay -> "localhost:" + relay.server.getLocalPort()).findFirst();
    }

    static void closeAll() {
        OPEN.forEach(relay -> Utils.closeQuietly(relay.server, "relay"));
        OPEN.clear();
    }

    private void accept() throws IOException {
        while (true) {
            Socket client = server.accept();
            runInBackground(client, () -> relay(client));
        }
    }

    private void relay(Socket client) throws IOException {
        try (Socket node = new Socket("localhost", target)) {
            node.setTcpNoDelay(true);
            client.setTcpNoDelay(true);
            byte[] token = Utils.utf8("\0" + user + "\0test");
            Wire.exchange(node, new SaslHandshakeRequestData().setMechanism("PLAIN"), VERSION);
            Wire.exchange(node, new SaslAuthenticateRequestData().setAuthBytes(token), VERSION);
            runInBackground(node, () -> client.getInputStream().transferTo(node.getOutputStream()));
            node.getInputStream().transferTo(client.getOutputStream());
        }
    }

    private static void runInBackground(Closeable socket, Task task) {
        new Thread(() -> {
            try (socket) {
                task.run();
            } catch (IOException closed) {
                // Closing the socket passes the disconnection on.
            }
        }).start();
    }

    private interface Task {
        void run() throws IOException;
    }
}
