import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.BitSet;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.DoubleStream;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;

/** The commands of {@link QueueLoad} whose {@code records} wait for a backoff or a delay. */
final class WaitingLoad {
    private static final long PAUSE_MS = 10;
    private static final Duration TIMEOUT = Duration.ofMinutes(3);

    private final QueueLoad load;
    private final KafkaShareConsumer<byte[], byte[]> consumer;
    private final long records;
    private final long waitNanos;
    private final Map<Long, Long> dueByOffset = new HashMap<>();
    private final DoubleStream.Builder lateMs = DoubleStream.builder();
    private long receivedAt;

    private WaitingLoad(QueueLoad load) {
        this.load = load;
        consumer = load.consumer(QueueLoad.EXPLICIT);
        records = load.number("records");
        waitNanos = MILLISECONDS.toNanos(load.number("ms"));
    }

    /** Runs a command as one member. Then prints how many ms late each timed delivery was. */
    static void run(QueueLoad load, Consumer<WaitingLoad> command) {
        var member = new WaitingLoad(load);
        command.accept(member);
        member.consumer.close();
        QueueLoad.print(member.lateMs.build().toArray());
    }

    /** Releases each record twice. Lateness counts from before the release is sent. */
    void retry() {
        new Thread(this::feed).start();
        receive(3 * records, record -> {
            int count = record.deliveryCount().orElseThrow();
            if (count > 1) {
                addLateness(dueByOffset.get(record.offset()));
            }
            return count < 3 ? release(record, waitNanos << (count - 1)) : ACCEPT;
        });
    }

    /** Joins by accepting the topic's only record. Lateness counts from before a record is sent. */
    void delay() {
        receive(1, record -> ACCEPT);
        new Thread(this::feed).start();
        receive(records, record -> {
            addLateness(ByteBuffer.wrap(record.value()).getLong() + waitNanos);
            return ACCEPT;
        });
    }

    /** Releases every other record, prints an empty result, and waits for those records. */
    void failover() {
        new Thread(this::feed).start();
        receive(records, record -> record.offset() % 2 == 0 ? ACCEPT : release(record, waitNanos));
        QueueLoad.print();
        receive(records / 2, record -> {
            require(dueByOffset.containsKey(record.offset()), "a record is delivered again");
            addLateness(dueByOffset.remove(record.offset()));
            return ACCEPT;
        });
    }

    /** Releases one of {@code every} records. */
    void defer() {
        long every = load.number("every");
        receive(records, record -> record.offset() % every == 0 ? RELEASE : ACCEPT);
    }

    /** Accepts one new record, prints an empty result, and waits for those of {@link #defer}. */
    void resume() {
        receive(1, record -> {
            require(record.offset() == records, "a record is delivered early or again");
            return ACCEPT;
        });
        QueueLoad.print();
        long every = load.number("every");
        BitSet seen = new BitSet();
        receive(records / every, record -> {
            int offset = (int) record.offset();
            boolean waits = offset < records && offset % every == 0 && !seen.get(offset);
            require(waits, "a record is delivered again");
            seen.set(offset);
            return ACCEPT;
        });
    }

    /** Sends backdated records at a steady rate, each with the time of its sending as its value. */
    private void feed() {
        String topic = load.options().get("topic");
        try (var producer = load.producer(Map.of("linger.ms", 0))) {
            producer.partitionsFor(topic);
            for (int index = 0; index < records; index++) {
                QueueLoad.sleep(PAUSE_MS);
                long backdated = System.currentTimeMillis() - 3_600_000;
                byte[] value = ByteBuffer.allocate(Long.BYTES).putLong(System.nanoTime()).array();
                producer.send(new ProducerRecord<>(topic, 0, backdated, null, value));
            }
        }
    }

    /** Acknowledges this many deliveries, and waits until that is confirmed. */
    private void receive(long count, Function<ConsumerRecord<?, byte[]>, AcknowledgeType> decide) {
        for (long left = count; left > 0; ) {
            var polled = consumer.poll(TIMEOUT);
            receivedAt = System.nanoTime();
            require(!polled.isEmpty(), left + " records are missing");
            polled.forEach(record -> consumer.acknowledge(record, decide.apply(record)));
            left -= polled.count();
        }
        QueueLoad.commit(consumer);
    }

    private AcknowledgeType release(ConsumerRecord<?, ?> record, long backoffNanos) {
        dueByOffset.put(record.offset(), System.nanoTime() + backoffNanos);
        return RELEASE;
    }

    private void addLateness(long dueAt) {
        require(receivedAt >= dueAt, "a record is early");
        lateMs.add((receivedAt - dueAt) / 1e6);
    }

    private static void require(boolean holds, String problem) {
        if (!holds) {
            throw new IllegalStateException(problem);
        }
    }
}
