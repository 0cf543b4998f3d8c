import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.LongStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.InvalidConfigurationException;

/** The rules of tiered storage. Arguments: the broker, and "milena" or "kafka". */
final class Tiers {
    private static final Map<String, String> TIERED = Map.of(
        "remote.storage.enable", "true", "local.retention.ms", "500", "retention.ms", "-1",
        "segment.bytes", "1048576");
    private static final int RECORDS = 3000;
    private static final String PADDING = "x".repeat(1000);

    private final Broker broker;
    private final Admin admin;
    private final boolean isMilena;
    private final long begun = System.currentTimeMillis() - 600_000;

    private Tiers(Broker broker, Admin admin, boolean isMilena) {
        this.broker = broker;
        this.admin = admin;
        this.isMilena = isMilena;
    }

    public static void main(String[] arguments) throws Exception {
        Broker broker = new Broker(arguments[0]);
        try (Admin admin = broker.admin()) {
            Tiers tiers = new Tiers(broker, admin, arguments[1].equals("milena"));
            if (tiers.isMilena) {
                var level = new FeatureUpdate((short) 3, FeatureUpdate.UpgradeType.UPGRADE);
                admin.updateFeatures(Map.of("milena.version", level), new UpdateFeaturesOptions())
                    .all().get();
            }
            tiers.settings();
            TopicPartition partition = tiers.offsets();
            tiers.shareGroup(partition);
            tiers.transactions();
            tiers.deletion(partition);
            tiers.switching(partition);
        }
    }

    private void settings() throws Exception {
        String topic = broker.topic("rules", 1, Map.of(
            "remote.storage.enable", "true", "retention.ms", "1000", "retention.bytes", "1000"));
        for (String changes : List.of(
            "local.retention.ms=1001",
            "local.retention.ms=-1",
            "local.retention.bytes=1001",
            "local.retention.bytes=-1",
            "local.retention.ms=10,remote.copy.lag.ms=11",
            "local.retention.bytes=10,remote.copy.lag.bytes=11",
            "local.retention.ms=10,remote.log.copy.disable=true",
            "local.retention.bytes=10,remote.log.copy.disable=true",
            "remote.storage.enable=false")) {
            Check.fails(changes + " is rejected", InvalidConfigurationException.class,
                () -> alter(topic, changes));
        }
        alter(topic, "local.retention.ms=1000,remote.log.copy.disable=true");
        TopicPartition empty = new TopicPartition(topic, 0);
        Check.comes("an empty topic has no tiered offset", -1L,
            () -> offset(empty, OffsetSpec.latestTiered()));
        Check.same("nor one that is pending", -1L,
            offset(empty, OffsetSpec.earliestPendingUpload()));
    }

    private TopicPartition offsets() throws Exception {
        TopicPartition partition = new TopicPartition(broker.topic("offsets", 1, TIERED), 0);
        try (KafkaProducer<String, String> producer = broker.producer(Map.of())) {
            for (int number = 0; number < RECORDS; number++) {
                long timestamp = begun + (number == 5 ? 100_000 : number);
                producer.send(new ProducerRecord<>(partition.topic(), 0, timestamp, null, PADDING));
            }
        }
        untilOffloaded(partition, RECORDS);
        Check.same("the earliest offset is remote", 0L, offset(partition, OffsetSpec.earliest()));
        Check.comes("the latest tiered offset is inclusive", RECORDS - 1L,
            () -> offset(partition, OffsetSpec.latestTiered()));
        Check.same("nothing is pending", -1L,
            offset(partition, OffsetSpec.earliestPendingUpload()));
        Check.same("a timestamp is found in the remote tier", 3L,
            offset(partition, OffsetSpec.forTimestamp(begun + 3)));
        // Kafka searches only the disk.
        Check.same("the largest timestamp", isMilena ? 5L : -1L,
            offset(partition, OffsetSpec.maxTimestamp()));
        Check.same("a consumer gets every record", LongStream.range(0, RECORDS).boxed().toList(),
            Broker.offsets(broker.read(partition, RECORDS)));
        return partition;
    }

    private void shareGroup(TopicPartition partition) throws Exception {
        alter(new ConfigResource(ConfigResource.Type.GROUP, "queue"),
            "share.auto.offset.reset=earliest");
        List<Long> delivered = new ArrayList<>();
        try (KafkaShareConsumer<String, String> member = broker.shareConsumer("queue", Map.of())) {
            member.subscribe(List.of(partition.topic()));
            long deadline = System.nanoTime() + 60_000_000_000L;
            while (delivered.size() < RECORDS && System.nanoTime() < deadline) {
                member.poll(Duration.ofMillis(500)).forEach(it -> delivered.add(it.offset()));
            }
        }
        Check.same("a share group gets every record", (long) RECORDS,
            delivered.stream().distinct().count());
    }

    /** The abort marker is several segments after the first aborted record. */
    private void transactions() throws Exception {
        TopicPartition partition = new TopicPartition(broker.topic("aborts", 1, TIERED), 0);
        try (var producer = broker.producer(Map.of("transactional.id", "tiers"))) {
            producer.initTransactions();
            producer.beginTransaction();
            for (int number = 0; number < RECORDS; number++) {
                producer.send(new ProducerRecord<>(partition.topic(), PADDING));
            }
            producer.flush();
            producer.abortTransaction();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(partition.topic(), "committed"));
            producer.commitTransaction();
        }
        untilOffloaded(partition, RECORDS + 3);
        try (KafkaConsumer<String, String> consumer =
                broker.consumer(Map.of("isolation.level", "read_committed"))) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            List<ConsumerRecord<String, String>> read = Broker.next(consumer, partition, 1);
            Check.same("aborted records are hidden", List.of(RECORDS + 1L), Broker.offsets(read));
        }
    }

    private void deletion(TopicPartition partition) throws Exception {
        admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(1500))).all().get();
        Check.same("records are deleted within the remote tier", 1500L,
            offset(partition, OffsetSpec.earliest()));
        Check.same("and a consumer starts there", 1500L, broker.read(partition, 1).get(0).offset());
    }

    private void switching(TopicPartition partition) throws Exception {
        alter(partition.topic(), "remote.storage.enable=false,remote.log.delete.on.disable=true");
        Check.comes("without tiering the log starts on the disk", (long) RECORDS,
            () -> offset(partition, OffsetSpec.earliest()));
        alter(partition.topic(), "remote.storage.enable=true");
        try (KafkaProducer<String, String> producer = broker.producer(Map.of())) {
            producer.send(new ProducerRecord<>(partition.topic(), "again")).get();
        }
        untilOffloaded(partition, RECORDS + 1);
        Check.same("tiering resumes", List.of("again"), Broker.values(broker.read(partition, 1)));
    }

    /** Kafka's first upload waits for its metadata topic, which may take longer than a check. */
    private void untilOffloaded(TopicPartition partition, long end) throws Exception {
        long deadline = System.nanoTime() + 90_000_000_000L;
        while (offset(partition, OffsetSpec.earliestLocal()) < end
                && System.nanoTime() < deadline) {
            Thread.sleep(100);
        }
        Check.same(partition + " leaves the disk", end,
            offset(partition, OffsetSpec.earliestLocal()));
    }

    private long offset(TopicPartition partition, OffsetSpec spec) throws Exception {
        return admin.listOffsets(Map.of(partition, spec)).partitionResult(partition).get().offset();
    }

    private Void alter(String topic, String changes) throws Exception {
        return alter(new ConfigResource(ConfigResource.Type.TOPIC, topic), changes);
    }

    private Void alter(ConfigResource resource, String changes) throws Exception {
        List<AlterConfigOp> operations = new ArrayList<>();
        for (String change : changes.split(",")) {
            String[] pair = change.split("=");
            operations.add(
                new AlterConfigOp(new ConfigEntry(pair[0], pair[1]), AlterConfigOp.OpType.SET));
        }
        return admin.incrementalAlterConfigs(Map.of(resource, operations)).all().get();
    }
}
