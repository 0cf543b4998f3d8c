import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Five writers, one for each codec, race for the offsets of a partition until standard input ends.
 * Each attempt prints {@code won|lost VALUE OFFSET}. Arguments: the brokers, the topic.
 */
final class RacingWriters {
    private static volatile boolean isFinished;

    private RacingWriters() {
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        List<Thread> writers = new ArrayList<>();
        for (String codec : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
            writers.add(new Thread(() -> race(arguments[0], arguments[1], codec)));
        }
        writers.forEach(Thread::start);
        System.in.readAllBytes();
        isFinished = true;
        for (Thread writer : writers) {
            writer.join();
        }
    }

    private static void race(String brokers, String topic, String codec) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", brokers, "compression.type", codec, "linger.ms", "0",
            "retry.backoff.ms", "20");
        StringSerializer text = new StringSerializer();
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(settings, text, text)) {
            long next = 0;
            for (int attempt = 0; !isFinished; attempt++) {
                next = append(producer, topic, "java-" + codec + "-" + attempt, next);
                Thread.sleep(10);
            }
        } catch (ExecutionException | InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    /** Returns the offset to expect next. */
    private static long append(
        KafkaProducer<String, String> producer, String topic, String value, long expected
    ) throws ExecutionException, InterruptedException {
        ProducerRecord<String, String> record = new ProducerRecord<>(topic, 0, null, value);
        record.headers().add("milena.expected.offset", Long.toString(expected).getBytes(UTF_8));
        try {
            long offset = producer.send(record).get().offset();
            System.out.println("won " + value + " " + offset);
            return offset + 1;
        } catch (ExecutionException error) {
            if (!(error.getCause() instanceof InvalidRecordException conflict)) {
                throw error;
            }
            System.out.println("lost " + value + " " + expected);
            return Long.parseLong(conflict.getMessage().replaceFirst(".*the next offset is ", ""));
        }
    }
}
