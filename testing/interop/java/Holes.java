import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * Makes logs with holes of every origin, and writes down what a reader finds from an offset on: a
 * {@link Reading} a line. Arguments: the broker, the file to write.
 */
final class Holes {
    /** More than an answer to a fetch holds of one partition, and than a segment. */
    private static final int MANY = 3000;
    private static final String PADDING = " " + "x".repeat(1000);
    private static final Map<String, String> COMPACTED = Map.of(
        "cleanup.policy", "compact", "segment.bytes", "1048576", "segment.ms", "60000",
        "min.cleanable.dirty.ratio", "0.001", "delete.retention.ms", "0");
    private static final Map<String, String> KEPT = Map.of("segment.bytes", "1048576");

    private final Broker broker;
    private final List<Reading> readings = new ArrayList<>();

    private Holes(Broker broker) {
        this.broker = broker;
    }

    public static void main(String[] arguments) throws Exception {
        Holes holes = new Holes(new Broker(arguments[0]));
        holes.make();
        List<String> lines = holes.readings.stream().map(Reading::line).toList();
        Files.write(Path.of(arguments[1]), lines);
    }

    private void make() throws Exception {
        Log replaced = replaced();
        Log removed = removed();
        Log marked = marked();
        // While these are compacted.
        aborted();
        trimmed();
        removed.isCompacted();
        // Tombstones go in the pass after the one that kept them, and that needs something to do.
        removed.kept.removeIf(record -> record.name().equals(Reading.DELETED));
        removed.last();
        replaced.isCompacted();
        marked.isCompacted();
        removed.isCompacted();
        replaced.reads(0, 1, MANY / 2, MANY, MANY + 1);
        removed.reads(0, MANY / 2);
        marked.reads(0, 1, 100);
    }

    /** Answers of nothing but aborted records, and control records between them. */
    private void aborted() throws Exception {
        Log log = new Log("aborted", KEPT);
        try (KafkaProducer<String, String> producer = transactional("holes")) {
            log.transaction(producer, 3, true);
            long begin = log.end();
            log.transaction(producer, MANY, false);
            long middle = log.end();
            log.transaction(producer, 3, true);
            log.transaction(producer, 3, false);
            log.last();
            log.reads(0, begin - 1, begin + MANY / 2, middle + 3);
        }
    }

    /** The log begins in the middle of a batch. */
    private void trimmed() throws Exception {
        Log log = new Log("trimmed", KEPT);
        try (KafkaProducer<String, String> producer = broker.producer(Map.of("linger.ms", 50));
                Admin admin = broker.admin()) {
            for (int number = 0; number < MANY; number++) {
                log.send(producer, "any", true);
            }
            producer.flush();
            int start = MANY / 2 + 7;
            admin.deleteRecords(Map.of(log.partition, RecordsToDelete.beforeOffset(start)))
                .all().get();
            log.kept.removeIf(record -> record.offset() < start);
            log.last();
            log.reads(0, start - 1, start, start + 1);
        }
    }

    /** Every record but the first was replaced: the last batch of a producer stays, but empty. */
    private Log replaced() throws Exception {
        Log log = new Log("replaced", COMPACTED);
        try (KafkaProducer<String, String> producer = broker.producer(Map.of())) {
            log.send(producer, "first", true);
            for (int number = 0; number < MANY; number++) {
                log.send(producer, "key " + number % 10, false);
            }
            for (int number = 0; number < 10; number++) {
                log.send(producer, "key " + number, true);
            }
        }
        log.last();
        return log;
    }

    /** Every record was deleted, so of the segments nothing is left at all. */
    private Log removed() throws Exception {
        Log log = new Log("removed", COMPACTED);
        try (KafkaProducer<String, String> producer =
                broker.producer(Map.of("enable.idempotence", false))) {
            for (int number = 0; number < MANY; number++) {
                log.send(producer, "key " + number % 10, false);
            }
            for (int number = 0; number < 10; number++) {
                log.delete(producer, "key " + number);
            }
        }
        log.last();
        return log;
    }

    /** A segment of nothing but the ends of transactions. */
    private Log marked() throws Exception {
        Log log = new Log("marked", COMPACTED);
        try (KafkaProducer<String, String> producer = transactional("marks")) {
            for (int number = 0; number < 100; number++) {
                producer.beginTransaction();
                log.send(producer, "any", number == 99);
                producer.commitTransaction();
                log.marker();
            }
        }
        log.last();
        return log;
    }

    private KafkaProducer<String, String> transactional(String id) {
        KafkaProducer<String, String> producer =
            broker.producer(Map.of("transactional.id", id, "linger.ms", 50));
        producer.initTransactions();
        return producer;
    }

    /** A topic's only partition, and what is to be left of it. */
    private final class Log {
        final TopicPartition partition;
        final List<Reading.Found> kept = new ArrayList<>();
        /** What is there for a reader that does not ask for committed records only. */
        final List<Reading.Found> undone = new ArrayList<>();
        private final long writtenAt = System.currentTimeMillis();
        private long end;
        private int lasts;

        Log(String topic, Map<String, String> configs) throws Exception {
            partition = new TopicPartition(broker.topic(topic, 1, configs), 0);
        }

        long end() {
            return end;
        }

        void send(KafkaProducer<String, String> producer, String key, boolean stays) {
            String name = partition.topic() + "-" + end;
            producer.send(
                new ProducerRecord<>(partition.topic(), 0, writtenAt, key, name + PADDING));
            if (stays) {
                kept.add(new Reading.Found(end, name));
            }
            end++;
        }

        void delete(KafkaProducer<String, String> producer, String key) {
            String tombstone = null;
            producer.send(new ProducerRecord<>(partition.topic(), 0, writtenAt, key, tombstone));
            kept.add(new Reading.Found(end++, Reading.DELETED));
        }

        /** The end of a transaction takes an offset. */
        void marker() {
            end++;
        }

        void transaction(KafkaProducer<String, String> producer, int count, boolean commits) {
            producer.beginTransaction();
            for (int number = 0; number < count; number++) {
                long offset = end;
                send(producer, "any", commits);
                if (!commits) {
                    undone.add(new Reading.Found(offset, partition.topic() + "-" + offset));
                }
            }
            if (commits) {
                producer.commitTransaction();
            } else {
                producer.flush();
                producer.abortTransaction();
            }
            marker();
        }

        /** One more record, so late that it begins a segment: what is before it is cleaned. */
        void last() {
            String name = "last-" + ++lasts;
            long time = writtenAt + lasts * 120_000L;
            try (KafkaProducer<String, String> producer = broker.producer(Map.of())) {
                producer.send(new ProducerRecord<>(partition.topic(), 0, time, name, name));
            }
            kept.add(new Reading.Found(end++, name));
        }

        void isCompacted() throws Exception {
            Reading whole = new Reading(partition.topic(), 0, "committed", kept);
            Check.comes(partition.topic() + ": the log is compacted", kept,
                () -> whole.found(broker));
        }

        void reads(long... offsets) {
            List<Reading.Found> all = new ArrayList<>(kept);
            all.addAll(undone);
            all.sort(Comparator.comparingLong(Reading.Found::offset));
            for (long offset : offsets) {
                readings.add(Reading.from(partition.topic(), offset, "committed", kept));
                if (!undone.isEmpty()) {
                    readings.add(Reading.from(partition.topic(), offset, "all", all));
                }
            }
        }
    }
}
