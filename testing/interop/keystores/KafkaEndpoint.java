import java.io.IOException;
import java.net.ServerSocket;
import java.net.SocketTimeoutException;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

/** The class with which Kafka's brokers and clients load their stores and verify their peers. */
final class KafkaEndpoint implements Endpoint {
    @Override
    public String serve(Map<String, String> settings, Peer client) throws IOException {
        SSLContext context = context(settings);
        if (context == null) {
            return null;
        }
        try (ServerSocket listener = Peer.listen()) {
            var served = Peer.serve(context, listener);
            String chain = client.request(listener.getLocalPort());
            return served.join() == null ? null : chain;
        }
    }

    @Override
    public String connect(Map<String, String> settings, String host, Peer server)
            throws IOException {
        SSLContext context = context(settings);
        if (context == null) {
            return null;
        }
        Map<String, Object> config = parse(settings);
        try (ServerSocket listener = Peer.listen()) {
            var served = server.serve(listener);
            var factory = context.getSocketFactory();
            try (var socket = (SSLSocket) factory.createSocket(host, listener.getLocalPort())) {
                SSLParameters parameters = socket.getSSLParameters();
                var algorithm = (String) config.get("ssl.endpoint.identification.algorithm");
                parameters.setEndpointIdentificationAlgorithm(algorithm);
                var protocols = (List<?>) config.get("ssl.enabled.protocols");
                parameters.setProtocols(protocols.toArray(new String[0]));
                socket.setSSLParameters(parameters);
                Peer.request(socket);
            } catch (SocketTimeoutException hung) {
                throw hung;
            } catch (IOException rejected) {
                return null;
            }
            return served.join();
        }
    }

    private static Map<String, Object> parse(Map<String, String> settings) {
        return new ConfigDef().withClientSslSupport().parse(settings);
    }

    /** Returns null if Kafka rejects the settings. */
    private static SSLContext context(Map<String, String> settings) {
        try (var factory = new DefaultSslEngineFactory()) {
            factory.configure(parse(settings));
            return factory.sslContext();
        } catch (KafkaException rejected) {
            return null;
        }
    }
}
