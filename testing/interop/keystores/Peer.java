import java.io.DataInputStream;
import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.Principal;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.concurrent.CompletableFuture;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManager;
import javax.net.ssl.X509ExtendedKeyManager;

/**
 * The other end of a connection. It presents its certificate even if it is unlikely to be accepted,
 * so that a rejection is always the decision of the endpoint under test.
 */
final class Peer extends X509ExtendedKeyManager {
    static final int TIMEOUT_MS = 60_000;
    /** DescribeAcls, version 1, for all entries. Only a super user gets no error. */
    static final byte[] REQUEST =
            HexFormat.of().parseHex("00000014001d000100000001ffff01ffff01ffffffff0101");
    /** The start of a response: length, correlation id, throttle time, and error code. */
    static final int RESPONSE_BYTES = 14;

    private final PrivateKey key;
    private final X509Certificate[] chain;
    private final SSLContext context = SSLContext.getInstance("TLS");

    Peer(String file, TrustManager[] trust) throws GeneralSecurityException, IOException {
        char[] password = "changeit".toCharArray();
        KeyStore store = KeyStore.getInstance(new File(file), password);
        String alias = store.aliases().nextElement();
        key = (PrivateKey) store.getKey(alias, password);
        var certificates = store.getCertificateChain(alias);
        chain = Arrays.copyOf(certificates, certificates.length, X509Certificate[].class);
        context.init(new KeyManager[] {this}, trust, null);
    }

    /** The name that Kafka's principal builder gives this peer. */
    String subject() {
        return chain[0].getSubjectX500Principal().getName();
    }

    static ServerSocket listen() throws IOException {
        return new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
    }

    /** Sends a request. Returns the server's chain, or null if it rejects the connection. */
    String request(int port) throws SocketTimeoutException {
        var factory = context.getSocketFactory();
        try (var socket = factory.createSocket(InetAddress.getLoopbackAddress(), port)) {
            return request((SSLSocket) socket);
        } catch (SocketTimeoutException hung) {
            throw hung;
        } catch (IOException rejected) {
            return null;
        }
    }

    /** Sends a request, and returns the server's chain. */
    static String request(SSLSocket socket) throws IOException {
        socket.setSoTimeout(TIMEOUT_MS);
        socket.setTcpNoDelay(true);
        socket.getOutputStream().write(REQUEST);
        byte[] response = new byte[RESPONSE_BYTES];
        new DataInputStream(socket.getInputStream()).readFully(response);
        if (response[RESPONSE_BYTES - 1] != 0) {
            throw new IllegalStateException("the server gave this client another principal");
        }
        return subjects(socket.getSession().getPeerCertificates());
    }

    /** The subjects of a chain, so that a missing intermediate CA shows. */
    static String subjects(Certificate[] certificates) {
        return Arrays.stream(certificates)
                .map(one -> ((X509Certificate) one).getSubjectX500Principal().getName())
                .toList()
                .toString();
    }

    /** Serves one client in the background. */
    CompletableFuture<String> serve(ServerSocket listener) {
        return serve(context, listener);
    }

    /** The result is the client's chain once it has sent data, or null after a failure. */
    static CompletableFuture<String> serve(SSLContext context, ServerSocket listener) {
        return CompletableFuture.supplyAsync(() -> {
            var factory = context.getSocketFactory();
            try (Socket plain = listener.accept();
                    var socket = (SSLSocket) factory.createSocket(plain, null, true)) {
                socket.setNeedClientAuth(true);
                socket.setTcpNoDelay(true);
                if (socket.getInputStream().read(new byte[REQUEST.length]) < 0) {
                    return null;
                }
                socket.getOutputStream().write(new byte[RESPONSE_BYTES]);
                return subjects(socket.getSession().getPeerCertificates());
            } catch (IOException rejected) {
                return null;
            }
        }, task -> new Thread(task).start());
    }

    @Override
    public String chooseClientAlias(String[] types, Principal[] issuers, Socket socket) {
        return Arrays.asList(types).contains(key.getAlgorithm()) ? "only" : null;
    }

    @Override
    public String chooseServerAlias(String type, Principal[] issuers, Socket socket) {
        return chooseClientAlias(new String[] {type}, issuers, socket);
    }

    @Override
    public String[] getClientAliases(String type, Principal[] issuers) {
        return new String[] {"only"};
    }

    @Override
    public String[] getServerAliases(String type, Principal[] issuers) {
        return getClientAliases(type, issuers);
    }

    @Override
    public X509Certificate[] getCertificateChain(String alias) {
        return chain;
    }

    @Override
    public PrivateKey getPrivateKey(String alias) {
        return key;
    }
}
