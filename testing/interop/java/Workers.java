import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.LongSupplier;
import java.util.stream.LongStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Produced;

/**
 * A share group and an application of Kafka Streams that work on while leaders and coordinators
 * change.
 *
 * Records are written all the time. Each line of the input names the node that shall lead them, the
 * node that shall coordinate, and what is tried; 0 for both leaves all where it is. Then everything
 * that was written must be worked on. Arguments: the brokers, a directory, the ids of the nodes.
 */
final class Workers {
    private static final Duration SHORT = Duration.ofMillis(200);
    private static final long PATIENCE_NANOS = 60_000_000_000L;
    private static final int WORDS = 5;
    private static final String GROUP = "workers";
    private static final TopicPartition WORK = new TopicPartition("work", 0);
    private static final TopicPartition COUNTS = new TopicPartition("work-counts", 0);
    private static final List<TopicPartition> COORDINATORS = List.of(
        new TopicPartition("__consumer_offsets", 0), new TopicPartition("__share_group_state", 0),
        new TopicPartition("__transaction_state", 0));

    private final Broker broker;
    /** How many records were written; each has its number as its value. */
    private final AtomicLong written = new AtomicLong();
    /** The offsets that members of the share group have got. */
    private final Set<Long> shared = ConcurrentHashMap.newKeySet();
    /** The offsets whose acknowledgement was stored. */
    private final Set<Long> accepted = ConcurrentHashMap.newKeySet();
    /** Those whose acknowledgement failed: it may be stored all the same, or they come again. */
    private final Set<Long> unclear = ConcurrentHashMap.newKeySet();
    /** Offsets below this one were accepted long ago. */
    private volatile long settled;
    /** How many records were written when the last check began. */
    private long last;
    /** The last count of each word. */
    private final Map<String, Long> counts = new ConcurrentHashMap<>();
    private final Queue<String> faults = new ConcurrentLinkedQueue<>();

    private Workers(Broker broker) {
        this.broker = broker;
    }

    public static void main(String[] arguments) throws Exception {
        Broker broker = new Broker(arguments[0]);
        List<Integer> ids = List.of(arguments).subList(2, arguments.length).stream()
            .map(Integer::valueOf).toList();
        BufferedReader input =
            new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (Admin admin = broker.admin()) {
            Workers workers = new Workers(broker);
            workers.begin(admin, arguments[1]);
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                String[] wanted = line.split(" ", 3);
                if (!wanted[0].equals("0")) {
                    Map<TopicPartition, Integer> leaders = new HashMap<>();
                    leaders.put(WORK, Integer.valueOf(wanted[0]));
                    COORDINATORS.forEach(it -> leaders.put(it, Integer.valueOf(wanted[1])));
                    new Leaders(admin, ids).lead(leaders);
                }
                workers.check(wanted[2]);
                System.out.println("done");
            }
        }
        // The members end with the program.
        Runtime.getRuntime().halt(0);
    }

    private void begin(Admin admin, String directory) throws Exception {
        broker.topic(WORK.topic(), 1, Map.of());
        broker.topic(COUNTS.topic(), 1, Map.of());
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, GROUP),
            List.of(new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"),
                AlterConfigOp.OpType.SET)))).all().get();
        inBackground(this::write);
        inBackground(this::share);
        inBackground(this::share);
        inBackground(this::readCounts);
        application(directory).start();
    }

    private void inBackground(Runnable work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (RuntimeException fault) {
                faults.add(fault.toString());
            }
        });
        thread.setDaemon(true);
        thread.start();
    }

    private void write() {
        try (KafkaProducer<String, String> producer = broker.producer(Map.of("linger.ms", 0))) {
            while (true) {
                long number = written.get();
                producer.send(new ProducerRecord<>(
                    WORK.topic(), "word" + number % WORDS, "" + number)).get();
                written.incrementAndGet();
                Thread.sleep(5);
            }
        } catch (Exception fault) {
            faults.add("a record was not written: " + fault);
        }
    }

    private void share() {
        try (KafkaShareConsumer<String, String> member = broker.shareConsumer(GROUP, Map.of())) {
            member.setAcknowledgementCommitCallback((offsets, error) -> {
                offsets.values().forEach((error == null ? accepted : unclear)::addAll);
            });
            member.subscribe(List.of(WORK.topic()));
            while (true) {
                for (ConsumerRecord<String, String> record : member.poll(SHORT)) {
                    // A member may still hold what a leader before the move had given to it.
                    if (record.offset() < settled && accepted.contains(record.offset())) {
                        faults.add(
                            "offset " + record.offset() + " came long after it was accepted");
                    }
                    shared.add(record.offset());
                }
            }
        }
    }

    private KafkaStreams application(String directory) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(WORK.topic()).groupByKey().count().toStream()
            .to(COUNTS.topic(), Produced.with(Serdes.String(), Serdes.Long()));
        Properties settings = new Properties();
        settings.putAll(Map.of(
            "bootstrap.servers", broker.address(), "application.id", "counters",
            "state.dir", directory, "group.protocol", "streams",
            "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", 0,
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class,
            "consumer.auto.offset.reset", "earliest"));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setStateListener((now, before) -> {
            if (now == KafkaStreams.State.ERROR) {
                faults.add("the application failed");
            }
        });
        return streams;
    }

    /** The counts of each word must be 1, 2, 3 and so on. */
    private void readCounts() {
        try (KafkaConsumer<String, Long> consumer = new KafkaConsumer<>(
                Map.of("bootstrap.servers", broker.address(), "isolation.level", "read_committed"),
                new StringDeserializer(), new LongDeserializer())) {
            consumer.assign(List.of(COUNTS));
            consumer.seekToBeginning(List.of(COUNTS));
            while (true) {
                for (ConsumerRecord<String, Long> record : consumer.poll(SHORT)) {
                    long before = counts.getOrDefault(record.key(), 0L);
                    if (record.value() != before + 1) {
                        faults.add(record.key() + " is " + record.value() + " after " + before);
                    }
                    counts.put(record.key(), record.value());
                }
            }
        }
    }

    private void check(String name) throws Exception {
        long begin = written.get();
        long wanted = begin + 50;
        reaches(name + ": records are written", wanted, written::get);
        reaches(name + ": a share group gets all of them", wanted,
            () -> shared.stream().filter(offset -> offset < wanted).count());
        reaches(name + ": and acknowledges them", wanted, () -> LongStream.range(0, wanted)
            .filter(offset -> accepted.contains(offset) || unclear.contains(offset)).count());
        reaches(name + ": a streams group counts all of them", wanted,
            () -> counts.values().stream().mapToLong(Long::longValue).sum());
        Check.same("nothing is done twice", List.of(), List.copyOf(faults));
        settled = last;
        last = begin;
    }

    private static void reaches(String name, long wanted, LongSupplier count) throws Exception {
        long deadline = System.nanoTime() + PATIENCE_NANOS;
        while (count.getAsLong() < wanted && System.nanoTime() < deadline) {
            Thread.sleep(20);
        }
        long found = count.getAsLong();
        Check.that(name, found >= wanted, found + " of " + wanted);
    }
}
