import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;

/**
 * What a reader has to find in a partition from an offset on. As a line: the topic, the offset,
 * which records it asks for, then offset and first word of every record, with a colon between. It
 * asks for {@code committed} or for {@code all}; where a topic has no line with {@code all}, that
 * is the same.
 */
record Reading(String topic, long offset, String isolation, List<Found> expected) {
    /** What a tombstone is called, which has no words. */
    static final String DELETED = "deleted";

    private static final long LIMIT_NANOS = 20_000_000_000L;

    record Found(long offset, String name) {
        @Override
        public String toString() {
            return offset + ":" + name;
        }
    }

    static Reading from(String topic, long offset, String isolation, List<Found> records) {
        List<Found> rest = records.stream().filter(record -> record.offset() >= offset).toList();
        return new Reading(topic, offset, isolation, rest);
    }

    static Reading of(String line) {
        String[] words = line.split(" ");
        List<Found> expected = Arrays.stream(words).skip(3).map(word -> {
            String[] parts = word.split(":");
            return new Found(Long.parseLong(parts[0]), parts[1]);
        }).toList();
        return new Reading(words[0], Long.parseLong(words[1]), words[2], expected);
    }

    String line() {
        String found = expected.stream().map(Found::toString).collect(Collectors.joining(" "));
        return String.join(" ", topic, Long.toString(offset), isolation, found);
    }

    /** Everything from the offset to the last record that is expected. */
    List<Found> found(Broker broker) {
        Map<String, String> settings = Map.of(
            "auto.offset.reset", "earliest", "fetch.max.wait.ms", "10",
            "isolation.level",
            isolation.equals("committed") ? "read_committed" : "read_uncommitted");
        TopicPartition partition = new TopicPartition(topic, 0);
        long last = expected.get(expected.size() - 1).offset();
        long deadline = System.nanoTime() + LIMIT_NANOS;
        List<Found> found = new ArrayList<>();
        try (KafkaConsumer<String, String> consumer = broker.consumer(settings)) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, offset);
            while (consumer.position(partition) <= last && System.nanoTime() < deadline) {
                for (ConsumerRecord<String, String> record :
                        consumer.poll(Duration.ofMillis(500))) {
                    String value = record.value() == null ? DELETED : record.value();
                    found.add(new Found(record.offset(), value.split(" ")[0]));
                }
            }
        }
        return found;
    }
}
