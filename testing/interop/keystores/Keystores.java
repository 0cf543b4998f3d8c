import java.io.IOException;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.cert.X509Certificate;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.TrustManager;
import javax.net.ssl.X509ExtendedTrustManager;

/**
 * Compares Milena with Apache Kafka on the cases of cases.txt.
 *
 * <p>Arguments: the binary, cases.txt, and optionally a regular expression for "KIND NAME". It runs
 * in the directory that generate.sh has filled.
 */
public final class Keystores {
    private static final TrustManager[] TRUST_ALL = {new TrustAll()};

    private Keystores() {}

    public static void main(String[] arguments) throws Exception {
        Endpoint milena = new MilenaEndpoint(arguments[0]);
        Map<String, Integer> counts = new TreeMap<>();
        for (String line : Files.readAllLines(Path.of(arguments[1]))) {
            if (line.isBlank() || line.startsWith("#")) {
                continue;
            }
            Case one = Case.parse(line);
            if (arguments.length < 3 || one.title().matches(arguments[2])) {
                counts.merge(compare(one, milena), 1, Integer::sum);
            }
        }
        System.out.println(counts);
        System.exit(counts.containsKey("failed") || counts.isEmpty() ? 1 : 0);
    }

    /** Returns the category of the case. */
    private static String compare(Case one, Endpoint endpoint) throws Exception {
        Files.writeString(MilenaEndpoint.LOG, "");
        Outcome kafka = one.run(new KafkaEndpoint());
        Outcome milena = one.run(endpoint);
        boolean differs = !one.milena().isEmpty();
        boolean holds = differs ? milena.verdict().equals(one.milena()) : milena.equals(kafka);
        if (!holds || !kafka.verdict().equals(one.kafka())) {
            System.err.printf("failed: %s%nKafka:  %s%nMilena: %s%n%s%n",
                    one.title(), kafka, milena, Files.readString(MilenaEndpoint.LOG));
            return "failed";
        }
        String category = differs
                ? "Kafka: " + one.kafka() + ", Milena: " + one.milena()
                : "both: " + one.kafka();
        System.out.println("ok: " + one.title() + " (" + category + ")");
        return category;
    }

    /** The verdict on a case, and the chains that the endpoint presented as server and client. */
    private record Outcome(String verdict, String server, String client) {
        /** A server that accepts a peer has accepted its certificate as a client's. */
        static Outcome of(String server, String client) {
            String verdict = server != null
                    ? (client != null ? "accept" : "as-client")
                    : (client != null ? "as-server" : "reject");
            return new Outcome(verdict, server, client);
        }
    }

    private record Case(
            String kind, String name, String kafka, String milena, Map<String, String> options) {
        static Case parse(String line) throws IOException {
            List<String> columns = List.of(line.split("\\s*\\|\\s*", -1));
            Map<String, String> options = new HashMap<>();
            for (String option : columns.get(4).split(" ")) {
                String[] pair = option.split("=", 2);
                if (pair.length == 2) {
                    boolean isFile = pair[1].startsWith("@");
                    options.put(
                            pair[0],
                            isFile ? Files.readString(Path.of(pair[1].substring(1))) : pair[1]);
                }
            }
            return new Case(
                    columns.get(0), columns.get(1), columns.get(2), columns.get(3), options);
        }

        String title() {
            return kind + " " + name;
        }

        Outcome run(Endpoint endpoint) throws GeneralSecurityException, IOException {
            boolean isCertificate = kind.equals("certificate");
            String file = options.getOrDefault("file", isCertificate ? name + ".p12" : "good.p12");
            Peer peer = new Peer(file, TRUST_ALL);
            Outcome outcome = run(endpoint, kind.equals("keystore") ? null : "good.p12", peer);
            boolean presents = isCertificate && outcome.verdict().equals("accept");
            return presents ? run(endpoint, file, peer) : outcome;
        }

        private Outcome run(Endpoint endpoint, String keystore, Peer peer) throws IOException {
            Map<String, String> settings = new HashMap<>();
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", options.getOrDefault("trust", "ca.crt"));
            if (keystore != null) {
                settings.put("ssl.keystore.location", keystore);
                settings.put("ssl.keystore.password", "changeit");
            }
            options.forEach((key, value) -> {
                if (key.contains(".")) {
                    settings.put("ssl." + key, value);
                }
            });
            settings.remove("ssl.truststore.location", "");
            String host = options.getOrDefault("host", "localhost");
            String server = endpoint.serve(settings, peer);
            return Outcome.of(server, endpoint.connect(settings, host, peer));
        }
    }

    /** The peer only reports whose certificate it got. The handshake still proves the key. */
    private static final class TrustAll extends X509ExtendedTrustManager {
        @Override
        public void checkClientTrusted(X509Certificate[] chain, String type) {}

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String type, Socket socket) {}

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String type, SSLEngine engine) {}

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String type) {}

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String type, Socket socket) {}

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String type, SSLEngine engine) {}

        @Override
        public X509Certificate[] getAcceptedIssuers() {
            return new X509Certificate[0];
        }
    }
}
