import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Runs a command for each line of NAME=VALUE words, and prints results as lines of numbers. */
record QueueLoad(Map<String, String> options) {
    private static final String DELIVER_AT = "milena.deliver.at";
    private static final byte[] VALUE = "x".repeat(100).getBytes();
    private static final Duration POLL = Duration.ofMillis(200);
    /** How long a consumer waits for records that it expects. */
    private static final Duration TIMEOUT = Duration.ofSeconds(10);
    private static final Duration JOINING = Duration.ofMinutes(2);
    private static final Duration SETTLING = Duration.ofSeconds(3);
    static final Map<String, Object> EXPLICIT = Map.of("share.acknowledgement.mode", "explicit");

    public static void main(String[] arguments) throws InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> exitOn(error));
        Scanner input = new Scanner(System.in);
        while (input.hasNextLine()) {
            QueueLoad load = new QueueLoad(new HashMap<>());
            for (String word : input.nextLine().split(" ")) {
                load.options.put(word.split("=")[0], word.split("=")[1]);
            }
            switch (load.options.get("command")) {
                case "fill" -> load.fill();
                case "drain" -> load.drain();
                case "explicit" -> load.closeExplicit();
                case "implicit" -> load.closeImplicit();
                case "work" -> load.work();
                case "await" -> load.await();
                case "idle" -> load.idle();
                case "retry" -> WaitingLoad.run(load, WaitingLoad::retry);
                case "delay" -> WaitingLoad.run(load, WaitingLoad::delay);
                case "failover" -> WaitingLoad.run(load, WaitingLoad::failover);
                case "defer" -> WaitingLoad.run(load, WaitingLoad::defer);
                case "resume" -> WaitingLoad.run(load, WaitingLoad::resume);
                default -> throw new IllegalArgumentException("unknown command: " + load);
            }
        }
    }

    /**
     * Sends {@code records} with {@code keys} keys. From the time {@code due}, {@code rate} of them
     * are due a second, and one more without a time follows them. The {@code pattern} of keys and
     * times is sequential or random.
     */
    private void fill() {
        int[] ranks = IntStream.range(0, (int) number("records")).toArray();
        if ("random".equals(options.get("pattern"))) {
            shuffle(ranks);
        }
        long keys = number("keys");
        long due = number("due");
        long rate = number("rate");
        String topic = options.get("topic");
        try (var producer = producer(Map.of("compression.type", options.get("codec")))) {
            for (int rank : ranks) {
                byte[] key = keys == 0 ? null : ("key-" + rank % keys).getBytes();
                var record = new ProducerRecord<>(topic, key, VALUE);
                if (due > 0) {
                    long time = due + rank * 1000L / rate;
                    record.headers().add(DELIVER_AT, Long.toString(time).getBytes());
                }
                producer.send(record, (metadata, error) -> exitOn(error));
            }
            if (due > 0) {
                producer.send(new ProducerRecord<>(topic, VALUE));
            }
        }
        print(ranks.length);
    }

    /** Accepts {@code records} with default settings. Prints their number and the seconds. */
    private void drain() {
        long count;
        long ms;
        try (var consumer = consumer(Map.of())) {
            int polled = consumer.poll(JOINING).count();
            long began = now();
            count = polled;
            while (polled > 0 && count < number("records")) {
                polled = consumer.poll(TIMEOUT).count();
                count += polled;
            }
            commit(consumer);
            ms = now() - began;
        }
        print(count, ms / 1e3);
    }

    /** Accepts all that it polls, and closes after {@code records}. Prints their number. */
    private void closeExplicit() {
        long count = 0;
        try (var consumer = consumer(EXPLICIT)) {
            while (count < number("records")) {
                for (var record : consumer.poll(POLL)) {
                    consumer.acknowledge(record);
                    count++;
                }
                commit(consumer);
            }
            // A poll that returns before its fetch does leaves the records in the client.
            for (var record : consumer.poll(Duration.ZERO)) {
                consumer.acknowledge(record);
                count++;
            }
            sleep(POLL.toMillis());
        }
        print(count);
    }

    /** The same with implicit acknowledgements, which leave the last poll unacknowledged. */
    private void closeImplicit() {
        long count = 0;
        try (var consumer = consumer(Map.of())) {
            while (count < number("records")) {
                count += consumer.poll(POLL).count();
            }
            consumer.poll(TIMEOUT);
        }
        print(count);
    }

    /** Prints the rate of {@code members} that take one record at a time, for {@code ms} each. */
    private void work() throws InterruptedException {
        Map<String, Object> settings =
            Map.of("share.acquire.mode", "record_limit", "max.poll.records", 1);
        var joined = new CountDownLatch((int) number("members"));
        var count = new AtomicLong();
        var isOver = new AtomicBoolean();
        List<Thread> members = new ArrayList<>();
        while (members.size() < number("members")) {
            members.add(new Thread(() -> {
                try (var consumer = consumer(settings)) {
                    consumer.poll(JOINING);
                    joined.countDown();
                    while (!isOver.get()) {
                        int polled = consumer.poll(POLL).count();
                        sleep(polled * number("ms"));
                        count.addAndGet(polled);
                    }
                }
            }));
        }
        members.forEach(Thread::start);
        joined.await();
        count.set(0);
        long began = now();
        TimeUnit.SECONDS.sleep(number("seconds"));
        double rate = count.get() * 1e3 / (now() - began);
        isOver.set(true);
        for (Thread member : members) {
            member.join();
        }
        print(rate);
    }

    /**
     * Prints the seconds until the record without a time arrives, or -1. Then prints how many of
     * the first {@code records} that are due arrive, and their least, median, p99 and most ms late.
     */
    private void await() {
        long[] late = new long[(int) number("records")];
        long end = number("due") + late.length * 1000L / number("rate");
        int count = 0;
        try (var consumer = consumer(Map.of())) {
            long began = now();
            long spare = number("due") - began - 1000;
            if (spare < 0) {
                throw new IllegalStateException("filling took too long; lower --fill-rate");
            }
            var first = consumer.poll(Duration.ofMillis(spare));
            for (var record : first) {
                if (record.headers().lastHeader(DELIVER_AT) != null) {
                    throw new IllegalStateException("a record is early");
                }
            }
            print(first.isEmpty() ? -1 : (now() - began) / 1e3);
            while (count < late.length && now() < end + TIMEOUT.toMillis()) {
                var records = consumer.poll(POLL);
                long receivedAt = now();
                for (var record : records) {
                    var header = record.headers().lastHeader(DELIVER_AT);
                    long due = header == null ? end : Long.parseLong(new String(header.value()));
                    if (due < end) {
                        late[count++] = receivedAt - due;
                    }
                }
            }
        }
        Arrays.sort(late, 0, count);
        print(count, late[0], late[count / 2], late[(int) (count * 0.99)], late[count - 1]);
    }

    /** Releases every record. Prints their number after settling, and {@code seconds} later. */
    private void idle() {
        long count;
        try (var consumer = consumer(EXPLICIT)) {
            count = release(consumer, SETTLING);
            print(count);
            count += release(consumer, Duration.ofSeconds(number("seconds")));
        }
        print(count);
    }

    private static long release(KafkaShareConsumer<byte[], byte[]> consumer, Duration duration) {
        long count = 0;
        long end = now() + duration.toMillis();
        while (now() < end) {
            for (var record : consumer.poll(POLL)) {
                consumer.acknowledge(record, AcknowledgeType.RELEASE);
                count++;
            }
        }
        return count;
    }

    KafkaProducer<byte[], byte[]> producer(Map<String, Object> changes) {
        Map<String, Object> settings = new HashMap<>(changes);
        settings.put("bootstrap.servers", options.get("address"));
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    KafkaShareConsumer<byte[], byte[]> consumer(Map<String, Object> changes) {
        Map<String, Object> settings = new HashMap<>(changes);
        settings.put("bootstrap.servers", options.get("address"));
        settings.put("group.id", options.get("group"));
        var bytes = new ByteArrayDeserializer();
        var consumer = new KafkaShareConsumer<>(settings, bytes, bytes);
        consumer.subscribe(List.of(options.get("topic")));
        return consumer;
    }

    long number(String name) {
        return Long.parseLong(options.getOrDefault(name, "0"));
    }

    static void commit(KafkaShareConsumer<?, ?> consumer) {
        consumer.commitSync().values().forEach(error -> error.ifPresent(QueueLoad::exitOn));
    }

    private static void shuffle(int[] values) {
        Random chance = new Random(1);
        for (int index = 1; index < values.length; index++) {
            int other = chance.nextInt(index + 1);
            int value = values[index];
            values[index] = values[other];
            values[other] = value;
        }
    }

    static void print(double... numbers) {
        Arrays.stream(numbers).forEach(number -> System.out.print(number + " "));
        System.out.println();
    }

    private static void exitOn(Throwable error) {
        if (error != null) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    static void sleep(long ms) {
        try {
            Thread.sleep(ms);
        } catch (InterruptedException error) {
            exitOn(error);
        }
    }

    private static long now() {
        return System.currentTimeMillis();
    }
}
