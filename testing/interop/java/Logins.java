import java.io.Reader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The Java client logs in. Arguments: files of client properties, with the topic and the seconds of
 * use (see testing/interop/src/logins).
 */
final class Logins {
    private static final int LIMIT_MS = 15_000;

    private Logins() {}

    public static void main(String[] files) throws Exception {
        ExecutorService pool = Executors.newFixedThreadPool(files.length);
        List<Future<String>> outcomes = new ArrayList<>();
        for (String file : files) {
            outcomes.add(pool.submit(() -> outcome(file)));
        }
        for (Future<String> outcome : outcomes) {
            System.out.println(outcome.get());
        }
        pool.shutdown();
    }

    private static String outcome(String file) {
        String name = file.replace(".properties", "");
        String outcome = "ok";
        try {
            use(name, file);
        } catch (Exception thrown) {
            outcome = thrown.toString();
            for (Throwable cause = thrown.getCause(); cause != null; cause = cause.getCause()) {
                outcome += "; " + cause;
            }
        }
        return String.join("\t", "Java", name, outcome.replace('\n', ' '));
    }

    /** Writes records and reads each of them, until the time of the login is over. */
    private static void use(String name, String file) throws Exception {
        Properties properties = new Properties();
        try (Reader text = Files.newBufferedReader(Path.of(file))) {
            properties.load(text);
        }
        String topic = (String) properties.remove("topic");
        long seconds = Long.parseLong((String) properties.remove("seconds"));
        properties.put("max.block.ms", LIMIT_MS);
        properties.put("auto.offset.reset", "earliest");
        StringSerializer out = new StringSerializer();
        StringDeserializer in = new StringDeserializer();
        TopicPartition partition = new TopicPartition(topic, 0);
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(properties, out, out);
                KafkaConsumer<String, String> consumer = new KafkaConsumer<>(properties, in, in)) {
            consumer.assign(List.of(partition));
            long end = System.nanoTime() + Duration.ofSeconds(seconds).toNanos();
            for (int number = 0; number < 3 || System.nanoTime() < end; number++) {
                String value = "Java " + name + " " + number;
                producer.send(new ProducerRecord<>(topic, value)).get();
                long deadline = System.nanoTime() + Duration.ofMillis(LIMIT_MS).toNanos();
                while (!Broker.values(consumer.poll(Duration.ofMillis(100)).records(partition))
                        .contains(value)) {
                    if (System.nanoTime() > deadline) {
                        throw new IllegalStateException("record " + number + " was not read");
                    }
                }
            }
        }
    }
}
