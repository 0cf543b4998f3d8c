import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The clients of {@code benches/transactions.sh}. Each producer commits transactions of ten records
 * of 100 bytes in one partition, without a pause, and with or without a group's offset.
 *
 * <p>The arguments are the replication factor, and {@code NAME=ADDRESS} for each cluster.
 */
final class Transactions implements AutoCloseable {
    private static final String TOPIC = "transactions";
    private static final int PARTITIONS = 12;
    private static final int RECORDS = 10;
    private static final byte[] VALUE = new byte[100];
    private static final long TURN_NANOS = 2_000_000_000L;
    /** Turns that do not count. The first row has more, for the compilers of the JVMs. */
    private static int warmUpTurns = 8;

    private final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final List<Double> rates = new ArrayList<>();
    private final List<Long> commitNanos = new ArrayList<>();

    private Transactions(String address, int count) {
        for (int number = 0; number < count; number++) {
            Properties settings = settings(address);
            settings.put("transactional.id", "producer-" + number);
            var serializer = new ByteArraySerializer();
            producers.add(new KafkaProducer<>(settings, serializer, serializer));
            producers.get(number).initTransactions();
        }
    }

    public static void main(String[] arguments) throws Exception {
        List<String[]> clusters = Stream.of(arguments).skip(1).map(it -> it.split("=")).toList();
        for (String[] cluster : clusters) {
            try (Admin admin = Admin.create(settings(cluster[1]))) {
                var topic = new NewTopic(TOPIC, PARTITIONS, Short.parseShort(arguments[0]));
                admin.createTopics(List.of(topic)).all().get();
            }
        }
        System.out.println("| Version | Producers | Offsets | Cluster | Transactions/s"
            + " | Commit p50 ms | Commit p99 ms |\n| --- | --- | --- | --- | --- | --- | --- |");
        for (int version : numbers("VERSIONS", "2 1")) {
            for (String[] cluster : clusters) {
                setVersion(cluster[1], (short) version);
            }
            for (int count : numbers("PRODUCERS", "16 1")) {
                compare(clusters, version, count, false);
                compare(clusters, version, count, true);
            }
        }
    }

    private static void compare(List<String[]> clusters, int version, int count, boolean offsets)
            throws Exception {
        var runs = clusters.stream().map(it -> new Transactions(it[1], count)).toList();
        for (int turn = -warmUpTurns; turn < numbers("ROUNDS", "5").get(0); turn++) {
            for (Transactions run : runs) {
                run.takeTurn(offsets, turn >= 0);
            }
        }
        warmUpTurns = 1;
        for (int index = 0; index < runs.size(); index++) {
            try (Transactions run = runs.get(index)) {
                System.out.printf("| %d | %d | %s | %s | %,.0f | %.1f | %.1f |%n", version, count,
                    offsets ? "yes" : "no", clusters.get(index)[0], quantile(run.rates, 0.5),
                    quantile(run.commitNanos, 0.5) / 1e6, quantile(run.commitNanos, 0.99) / 1e6);
            }
        }
    }

    private void takeTurn(boolean offsets, boolean counts) throws Exception {
        long began = System.nanoTime();
        List<Callable<List<Long>>> tasks = new ArrayList<>();
        for (int number = 0; number < producers.size(); number++) {
            int own = number;
            tasks.add(() -> produce(own, offsets, began + TURN_NANOS));
        }
        List<Long> latencies = new ArrayList<>();
        for (Future<List<Long>> result : threads.invokeAll(tasks)) {
            latencies.addAll(result.get());
        }
        if (counts) {
            rates.add(latencies.size() * 1e9 / (System.nanoTime() - began));
            commitNanos.addAll(latencies);
        }
    }

    /** Returns the duration of each commit, which begins when the records are acknowledged. */
    @SuppressWarnings("removal")
    private List<Long> produce(int number, boolean offsets, long deadline) {
        KafkaProducer<byte[], byte[]> producer = producers.get(number);
        var partition = new TopicPartition(TOPIC, number % PARTITIONS);
        var group = new ConsumerGroupMetadata("group-" + number);
        List<Long> latencies = new ArrayList<>();
        while (System.nanoTime() < deadline) {
            producer.beginTransaction();
            for (int record = 0; record < RECORDS; record++) {
                producer.send(new ProducerRecord<>(TOPIC, partition.partition(), null, VALUE));
            }
            producer.flush();
            if (offsets) {
                var offset = new OffsetAndMetadata(latencies.size());
                producer.sendOffsetsToTransaction(Map.of(partition, offset), group);
            }
            long began = System.nanoTime();
            producer.commitTransaction();
            latencies.add(System.nanoTime() - began);
        }
        return latencies;
    }

    private static void setVersion(String address, short version) throws Exception {
        if (version == 2) {
            return;
        }
        try (Admin admin = Admin.create(settings(address))) {
            var update = new FeatureUpdate(version, FeatureUpdate.UpgradeType.SAFE_DOWNGRADE);
            var updates = Map.of("transaction.version", update);
            admin.updateFeatures(updates, new UpdateFeaturesOptions()).all().get();
        }
    }

    private static Properties settings(String address) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", address);
        return settings;
    }

    private static List<Integer> numbers(String variable, String fallback) {
        String text = System.getenv().getOrDefault(variable, fallback);
        return Stream.of(text.trim().split("\\s+")).map(Integer::valueOf).toList();
    }

    private static <T extends Comparable<T>> T quantile(List<T> values, double rank) {
        Collections.sort(values);
        return values.get((int) (rank * (values.size() - 1)));
    }

    @Override
    public void close() {
        threads.shutdown();
        producers.forEach(KafkaProducer::close);
    }
}
