// Writes and reads at a low rate with any release of the Java client, and times the close.
//
// usage: OldClient BOOTSTRAP NAME SECONDS

import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class OldClient {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);
    private static final Duration MAX_CLOSE_TIME = Duration.ofSeconds(10);
    private static final Duration PAUSE = Duration.ofMillis(500);

    private static String bootstrap;
    private static String name;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        name = arguments[1];
        writeTransaction();
        describeCluster();
        var producer = newProducer("producer", Map.of("enable.idempotence", true));
        var member = newConsumer("member");
        var assigned = newConsumer("assigned");
        member.subscribe(List.of(name));
        assigned.assign(List.of(new TopicPartition(name, 0)));
        var endsAt = Instant.now().plusSeconds(Long.parseLong(arguments[2]));
        int count = 1;
        while (true) {
            read(member, count);
            read(assigned, count);
            if (Instant.now().isAfter(endsAt)) {
                break;
            }
            Thread.sleep(PAUSE.toMillis());
            producer.send(new ProducerRecord<>(name, String.valueOf(count))).get();
            count++;
        }
        member.commitSync();
        var beganAt = Instant.now();
        producer.close();
        member.close();
        assigned.close();
        var closeTime = Duration.between(beganAt, Instant.now());
        double seconds = closeTime.toMillis() / 1000.0;
        require(closeTime.compareTo(MAX_CLOSE_TIME) <= 0, "closing took " + seconds + " s");
        System.out.printf("read %d records, and closed in %.1f s%n", count, seconds);
    }

    private static Map<String, Object> settings(String role, Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.put("bootstrap.servers", bootstrap);
        settings.put("client.id", name + "_" + role);
        return settings;
    }

    private static KafkaProducer<String, String> newProducer(
            String role, Map<String, Object> more) {
        var serializer = new StringSerializer();
        return new KafkaProducer<>(settings(role, more), serializer, serializer);
    }

    private static KafkaConsumer<String, String> newConsumer(String role) {
        var settings = settings(role, Map.of("auto.offset.reset", "earliest"));
        if (role.equals("member")) {
            settings.put("group.id", name);
        }
        var deserializer = new StringDeserializer();
        return new KafkaConsumer<>(settings, deserializer, deserializer);
    }

    private static void writeTransaction() {
        try (var producer = newProducer("transactional", Map.of("transactional.id", name))) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(name, "0"));
            producer.commitTransaction();
        }
    }

    /** Reads the responses that contain Milena's own features and settings. */
    private static void describeCluster() throws Exception {
        try (var admin = Admin.create(settings("admin", Map.of()))) {
            var features = admin.describeFeatures().featureMetadata().get().finalizedFeatures();
            require(features.containsKey("metadata.version"), "the features are " + features);
            var node = admin.describeCluster().nodes().get().iterator().next();
            var resources = List.of(
                    new ConfigResource(ConfigResource.Type.BROKER, node.idString()),
                    new ConfigResource(ConfigResource.Type.TOPIC, name));
            for (var config : admin.describeConfigs(resources).all().get().values()) {
                require(config.get("min.insync.replicas") != null, "the settings are " + config);
            }
        }
    }

    /** Waits for the last of so many records, which must be the next one. */
    private static void read(KafkaConsumer<String, String> consumer, int count) {
        var values = new ArrayList<String>();
        var deadline = Instant.now().plus(TIMEOUT);
        while (values.isEmpty() && Instant.now().isBefore(deadline)) {
            consumer.poll(PAUSE).forEach(record -> values.add(record.value()));
        }
        var expected = List.of(String.valueOf(count - 1));
        require(values.equals(expected), "expected record " + expected + ", got " + values);
    }

    private static void require(boolean holds, String failure) {
        if (!holds) {
            throw new AssertionError(failure);
        }
    }
}
