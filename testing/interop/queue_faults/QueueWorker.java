import java.io.IOException;
import java.io.PrintStream;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Runs a share consumer for each group and acquire mode, and writes the lines of history.py.
 *
 * <p>{@code QueueWorker ADDRESSES DIRECTORY GROUP...}
 */
record QueueWorker(String addresses, String group, String mode, PrintStream journal) {
    /** See workers.py. */
    private static final long TRANSIT_MICROSECONDS = 1_000_000;
    private static final int WORK_MS = 20;
    /** The most polls before a consumer is closed and replaced. */
    private static final int MAX_POLLS = 600;

    public static void main(String[] arguments) throws IOException {
        for (String group : List.of(arguments).subList(2, arguments.length)) {
            for (String mode : List.of("batch_optimized", "record_limit")) {
                var file = "%s/%s.java-%s.%d.history".formatted(arguments[1], group, mode, now());
                var worker = new QueueWorker(arguments[0], group, mode, new PrintStream(file));
                new Thread(worker::run).start();
            }
        }
    }

    private void run() {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", addresses, "group.id", group, "max.poll.records", 10,
            "share.acknowledgement.mode", "explicit", "share.acquire.mode", mode,
            "reconnect.backoff.max.ms", 300, "retry.backoff.max.ms", 300);
        var strings = new StringDeserializer();
        while (true) {
            try (var consumer = new KafkaShareConsumer<>(settings, strings, strings)) {
                consumer.subscribe(List.of("jobs"));
                poll(consumer);
            } catch (RuntimeException | InterruptedException error) {
                error.printStackTrace();
                System.exit(1);
            }
        }
    }

    private void poll(KafkaShareConsumer<String, String> consumer) throws InterruptedException {
        long requestedAt = now();
        for (int left = ThreadLocalRandom.current().nextInt(MAX_POLLS); left > 0; left--) {
            long polledAt = now();
            var records = consumer.poll(Duration.ofMillis(200));
            if (records.isEmpty()) {
                requestedAt = polledAt - TRANSIT_MICROSECONDS;
            } else if (hasDuplicates(records)) {
                // A lock has expired in the client's buffer. The client would apply both
                // acknowledgements to the first delivery, and then fail every poll.
                for (var it : records) {
                    recordDelivery(it, "abandon", requestedAt, now());
                }
                return;
            } else {
                work(consumer, records, requestedAt);
            }
        }
    }

    private static boolean hasDuplicates(ConsumerRecords<String, String> records) {
        Set<List<Number>> positions = new HashSet<>();
        records.forEach(it -> positions.add(List.of(it.partition(), it.offset())));
        return positions.size() < records.count();
    }

    private void work(KafkaShareConsumer<String, String> consumer,
            ConsumerRecords<String, String> records, long requestedAt) throws InterruptedException {
        long receivedAt = now();
        Thread.sleep(ThreadLocalRandom.current().nextInt(WORK_MS));
        for (var it : records) {
            String[] job = it.value().split(":");
            boolean fails = it.deliveryCount().orElseThrow() <= Integer.parseInt(job[2]);
            String action = fails ? "release" : job[3];
            recordDelivery(it, action, requestedAt, receivedAt);
            consumer.acknowledge(it, AcknowledgeType.valueOf(action.toUpperCase(Locale.ROOT)));
        }
        // Otherwise the acknowledgements go with the next fetch, or with the close.
        if (ThreadLocalRandom.current().nextInt(10) == 0) {
            return;
        }
        Set<Integer> stored = new HashSet<>();
        consumer.commitSync().forEach((partition, error) -> {
            if (error.isEmpty()) {
                stored.add(partition.partition());
            }
        });
        for (var it : records) {
            if (stored.contains(it.partition())) {
                journal.print("confirmed %d %d %d\n".formatted(it.partition(), it.offset(), now()));
            }
        }
    }

    private void recordDelivery(ConsumerRecord<String, String> it, String action,
            long requestedAt, long receivedAt) {
        journal.print("delivered %d %d %s %s %s %d %d %d\n".formatted(it.partition(),
            it.offset(), it.key(), it.value(), action, requestedAt, receivedAt, now()));
    }

    private static long now() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }
}
