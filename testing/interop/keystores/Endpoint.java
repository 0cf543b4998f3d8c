import java.io.IOException;
import java.util.Map;

/** Kafka or Milena with some TLS settings, as the server or the client of a Java peer. */
interface Endpoint {
    /**
     * Serves a peer, and requires its certificate.
     *
     * @return the server's chain; null if the settings or the handshake fail
     */
    String serve(Map<String, String> settings, Peer client) throws IOException;

    /**
     * Connects to a peer.
     *
     * @return the client's chain; null if the settings or the handshake fail
     */
    String connect(Map<String, String> settings, String host, Peer server) throws IOException;
}
