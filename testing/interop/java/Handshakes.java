import java.util.Arrays;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * How clients begin a connection. Arguments: the port that the brokers advertise, and the brokers
 * behind it, with commas between.
 */
final class Handshakes {
    private static final int API_VERSIONS = 18;

    private Handshakes() {}

    public static void main(String[] arguments) throws Exception {
        int port = Integer.parseInt(arguments[0]);
        List<String> brokers = Arrays.asList(arguments[1].split(","));
        try (Relay relay = new Relay(port, brokers)) {
            Broker broker = new Broker("127.0.0.1:" + port);
            if (brokers.size() == 1) {
                oneEach(broker, relay);
            } else {
                behindOneAddress(broker, brokers.size());
            }
        }
    }

    /** An older broker would be asked twice on every connection. */
    private static void oneEach(Broker broker, Relay relay) throws Exception {
        TopicPartition partition = new TopicPartition(broker.topic("greeted", 1, Map.of()), 0);
        try (KafkaProducer<String, String> producer = broker.producer(Map.of())) {
            producer.send(new ProducerRecord<>(partition.topic(), "hello")).get();
        }
        Check.same("a record is written and read", List.of("hello"),
            Broker.values(broker.read(partition, 1)));
        List<List<Integer>> versions = relay.connections().stream()
            .map(requests -> requests.stream().filter(it -> it.api() == API_VERSIONS)
                .map(Relay.Request::version).toList())
            .toList();
        Check.that("clients open several connections", versions.size() > 3, versions);
        Check.that("each begins with one ApiVersions, in version 5",
            versions.stream().allMatch(List.of(5)::equals), versions);
    }

    /** A client that reaches another broker than it means to would begin anew for ever. */
    private static void behindOneAddress(Broker broker, int brokers) throws Exception {
        for (int number = 0; number < 2 * brokers; number++) {
            String topic = "balanced-" + number;
            try (Admin admin = broker.admin()) {
                Check.same("every broker is there, " + number, brokers,
                    admin.describeCluster().nodes().get().size());
                admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
                Check.comes(topic + " is listed", true,
                    () -> admin.listTopics().names().get().contains(topic));
            }
        }
    }
}
