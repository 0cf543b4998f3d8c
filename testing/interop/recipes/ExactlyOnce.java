import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Copies {@code greetings} to {@code shouts} in upper case, exactly once, until Ctrl-C. */
public class ExactlyOnce {
    public static void main(String[] args) {
        var stopping = new AtomicBoolean();
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping.set(true);
            closed.join();
        }));

        Map<String, Object> producing = Map.of(
            "bootstrap.servers", args[0],
            "transactional.id", "shouters-" + UUID.randomUUID(),
            "transaction.timeout.ms", 10_000);
        Map<String, Object> consuming = Map.of(
            "bootstrap.servers", args[0],
            "group.id", "shouters",
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false,
            "isolation.level", "read_committed",
            "session.timeout.ms", 10_000);
        var serializer = new StringSerializer();
        var deserializer = new StringDeserializer();
        try (var producer = new KafkaProducer<>(producing, serializer, serializer);
                var consumer = new KafkaConsumer<>(consuming, deserializer, deserializer)) {
            producer.initTransactions();
            consumer.subscribe(List.of("greetings"));
            while (!stopping.get()) {
                processBatch(consumer, producer);
            }
        } finally {
            closed.complete(null);
        }
    }

    static void processBatch(Consumer<String, String> consumer, Producer<String, String> producer) {
        var greetings = consumer.poll(Duration.ofSeconds(1));
        if (greetings.isEmpty()) {
            return;
        }
        producer.beginTransaction();
        try {
            for (var greeting : greetings) {
                var text = Objects.toString(greeting.value(), "").toUpperCase(Locale.ROOT);
                producer.send(new ProducerRecord<>("shouts", text));
            }
            producer.sendOffsetsToTransaction(greetings.nextOffsets(), consumer.groupMetadata());
            producer.commitTransaction();
        } catch (KafkaException error) {
            System.err.println("aborting: " + error);
            // This throws if the producer is fenced, or if the commit may have succeeded.
            producer.abortTransaction();
            for (var partition : greetings.partitions()) {
                consumer.seek(partition, greetings.records(partition).get(0).offset());
            }
        }
    }
}
