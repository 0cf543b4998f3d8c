import java.io.FileReader;
import java.io.Reader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * The Java side of a move between clusters. applications.py describes the protocol.
 *
 * <pre>
 * clients ADDRESS FIRST_NUMBER STATE_DIRECTORY   a producer, two consumers and Streams
 * streams ADDRESS STATE_DIRECTORY                only Streams
 * share ADDRESS COUNT                            prints and accepts records of a share group
 * elect ADDRESS PROPERTIES COUNT TOPIC...        swaps the leaders of three partitions per topic
 * </pre>
 */
public final class MovingClients {
    private static final String TOPIC = "java";
    private static final int FINAL_RECORDS = 20;
    private static final Duration POLL = Duration.ofMillis(100);
    private static volatile boolean stopping;
    private static volatile boolean rejected;

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", arguments[1]);
        switch (arguments[0]) {
            case "clients" -> runClients(settings, Long.parseLong(arguments[2]), arguments[3]);
            case "streams" -> runStreams(settings, arguments[2]);
            case "share" -> share(settings, Integer.parseInt(arguments[2]));
            case "elect" -> {
                try (Reader file = new FileReader(arguments[2])) {
                    settings.load(file);
                }
                List<String> topics = List.of(arguments).subList(4, arguments.length);
                elect(settings, Integer.parseInt(arguments[3]), topics);
            }
            default -> throw new IllegalArgumentException(arguments[0]);
        }
    }

    private static Properties with(Properties base, Map<String, String> more) {
        Properties settings = new Properties();
        settings.putAll(base);
        settings.putAll(more);
        return settings;
    }

    private static void runClients(Properties settings, long first, String state) throws Exception {
        new Thread(() -> produce(settings, first)).start();
        new Thread(() -> consume(settings, "read_committed")).start();
        new Thread(() -> consume(settings, "read_uncommitted")).start();
        runStreams(settings, state);
    }

    private static void runStreams(Properties settings, String state) throws Exception {
        try (KafkaStreams streams = countingStreams(settings, state)) {
            streams.start();
            System.in.readAllBytes();
            stopping = true;
        }
    }

    private static void produce(Properties settings, long first) {
        var text = new StringSerializer();
        try (var producer = new KafkaProducer<>(settings, text, text)) {
            int remaining = FINAL_RECORDS;
            long number = first;
            while (remaining > 0 && !rejected) {
                remaining -= stopping ? 1 : 0;
                String value = Long.toString(number++);
                producer.send(new ProducerRecord<>(TOPIC, value, value), (metadata, error) -> {
                    rejected |= error != null;
                    System.out.println((error == null ? "acked " : "failed ") + value);
                });
                Thread.sleep(10);
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    private static void consume(Properties base, String isolation) {
        Properties settings = with(base, Map.of(
            "group.id", TOPIC + "-" + isolation,
            "isolation.level", isolation,
            "auto.offset.reset", "earliest",
            "auto.commit.interval.ms", "200"));
        var text = new StringDeserializer();
        try (var consumer = new KafkaConsumer<>(settings, text, text)) {
            consumer.subscribe(List.of(TOPIC));
            while (!stopping) {
                consumer.poll(POLL).forEach(it -> System.out.println(isolation + " " + it.value()));
            }
            consumer.commitSync();
        }
    }

    /** Writes "COUNT NUMBER" for each number, where COUNT counts those with its last digit. */
    private static KafkaStreams countingStreams(Properties base, String state) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(TOPIC)
            .groupBy((key, number) -> number.substring(number.length() - 1))
            .aggregate(
                () -> "0 0",
                (digit, number, last) -> (Long.parseLong(last.split(" ")[0]) + 1) + " " + number,
                Materialized.<String, String>as(Stores.inMemoryKeyValueStore("counts")))
            .toStream()
            .to("counted");
        return new KafkaStreams(builder.build(), with(base, Map.of(
            "application.id", "streams",
            "processing.guarantee", "exactly_once_v2",
            "state.dir", state,
            "statestore.cache.max.bytes", "0",
            "repartition.purge.interval.ms", "2000",
            "default.key.serde", Serdes.StringSerde.class.getName(),
            "default.value.serde", Serdes.StringSerde.class.getName())));
    }

    private static void share(Properties base, int count) {
        var text = new StringDeserializer();
        Properties settings = with(base, Map.of("group.id", "workers"));
        try (var consumer = new KafkaShareConsumer<>(settings, text, text)) {
            consumer.subscribe(List.of("jobs"));
            int received = 0;
            while (received < count) {
                for (var job : consumer.poll(POLL)) {
                    System.out.println(job.value());
                    received++;
                }
            }
            consumer.commitSync();
        }
    }

    private static void elect(Properties settings, int count, List<String> topics)
            throws ExecutionException, InterruptedException {
        try (Admin admin = Admin.create(settings)) {
            for (int round = 0; round < count; round++) {
                Map<TopicPartition, Optional<NewPartitionReassignment>> moves = new HashMap<>();
                for (String topic : topics) {
                    for (int partition = 0; partition < 3; partition++) {
                        int leader = 1 + (round + partition) % 2;
                        var replicas = new NewPartitionReassignment(List.of(leader, 3 - leader));
                        moves.put(new TopicPartition(topic, partition), Optional.of(replicas));
                    }
                }
                admin.alterPartitionReassignments(moves).all().get();
                admin.electLeaders(ElectionType.PREFERRED, moves.keySet()).partitions().get();
            }
        }
    }
}
