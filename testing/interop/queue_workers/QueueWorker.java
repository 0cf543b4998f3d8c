import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.utils.Utils;

/**
 * Runs a share consumer for each group and acquire mode, and prints the lines that the nemesis's
 * {@code workload/queue/foreign.rs} reads.
 *
 * <p>{@code QueueWorker PROPERTIES TOPIC GROUP...}
 */
record QueueWorker(Properties settings, String topic, String name) {
    /** See queue_worker.py. */
    private static final long TRANSIT_MICROSECONDS = 1_000_000;
    private static final int WORK_MS = 20;
    /** The most polls before a consumer is closed and replaced. */
    private static final int MAX_POLLS = 600;

    public static void main(String[] arguments) throws IOException {
        for (String group : List.of(arguments).subList(2, arguments.length)) {
            for (String mode : List.of("batch_optimized", "record_limit")) {
                var settings = Utils.loadProps(arguments[0]);
                settings.putAll(Map.of("group.id", group, "max.poll.records", 10,
                    "share.acknowledgement.mode", "explicit", "share.acquire.mode", mode,
                    "reconnect.backoff.max.ms", 300, "retry.backoff.max.ms", 300));
                var worker = new QueueWorker(settings, arguments[1], "java-" + mode + " " + group);
                new Thread(worker::run).start();
            }
        }
    }

    private void run() {
        var strings = new StringDeserializer();
        while (true) {
            try (var consumer = new KafkaShareConsumer<>(settings, strings, strings)) {
                consumer.subscribe(List.of(topic));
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
                print(it, "confirmed " + now());
            }
        }
    }

    private void recordDelivery(ConsumerRecord<String, String> it, String action,
            long requestedAt, long receivedAt) {
        print(it, "%s %s %s %s %s %s %s".formatted(action, it.key(), it.value(),
            it.deliveryCount().orElseThrow(), requestedAt, receivedAt, now()));
    }

    private void print(ConsumerRecord<String, String> it, String event) {
        System.out.print("%s %s %s %s\n".formatted(name, it.partition(), it.offset(), event));
    }

    private static long now() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }
}
