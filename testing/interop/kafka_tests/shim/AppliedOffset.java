package shim;

import java.io.IOException;
import java.net.Socket;
import java.util.concurrent.TimeUnit;
import javax.net.SocketFactory;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.message.ApiVersionsRequestData;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.ProcessRole;

/** Asks a node how much metadata it has applied. ApiVersions reports that without a login. */
final class AppliedOffset {
    /** Without a quorum, a record that was written is never applied. */
    private static final int TIMEOUT_MILLIS = 5_000;
    private static final long POLL_MILLIS = 10;
    private static final short VERSION = 3;

    /** Returns when the node has applied `offset`, is unreachable, or has taken too long. */
    static void await(Node node, long offset) {
        KafkaConfig config = node.config();
        ListenerName listener = config.processRoles().contains(ProcessRole.ControllerRole)
            ? ListenerName.normalised(config.controllerListenerNames().get(0))
            : config.interBrokerListenerName();
        SocketFactory sockets = sockets(config, listener);
        int port = node.port(listener.value());
        long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(TIMEOUT_MILLIS);
        try {
            while (read(sockets, port) < offset && System.nanoTime() < deadline) {
                Utils.sleep(POLL_MILLIS);
            }
        } catch (IOException unreachable) {
            // The node is starting or stopping, so no client sees its older metadata.
        }
    }

    /** With TLS, connects with the node's own certificate, as another node would. */
    private static SocketFactory sockets(KafkaConfig config, ListenerName listener) {
        if (!config.effectiveListenerSecurityProtocolMap().get(listener).name.endsWith("SSL")) {
            return SocketFactory.getDefault();
        }
        try (var factory = new DefaultSslEngineFactory()) {
            factory.configure(config.valuesWithPrefixOverride(listener.configPrefix()));
            return factory.sslContext().getSocketFactory();
        }
    }

    private static long read(SocketFactory sockets, int port) throws IOException {
        try (Socket socket = sockets.createSocket("localhost", port)) {
            socket.setSoTimeout(TIMEOUT_MILLIS);
            var request = new ApiVersionsRequestData()
                .setClientSoftwareName("shim").setClientSoftwareVersion("1");
            var body = new ByteBufferAccessor(Wire.exchange(socket, request, VERSION));
            return new ApiVersionsResponseData(body, VERSION).finalizedFeaturesEpoch();
        }
    }
}
