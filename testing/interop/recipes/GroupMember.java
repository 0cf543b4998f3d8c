import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints the topic {@code greetings} as a member of a consumer group, until Ctrl-C. */
public class GroupMember {
    public static void main(String[] args) {
        var stopping = new AtomicBoolean();
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping.set(true);
            closed.join();
        }));

        Map<String, Object> settings = Map.of(
            "bootstrap.servers", args[0],
            "group.id", "greeters",
            "group.protocol", "consumer",
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false);
        var strings = new StringDeserializer();
        // Closing leaves the group.
        try (var consumer = new KafkaConsumer<>(settings, strings, strings)) {
            consumer.subscribe(List.of("greetings"));
            while (!stopping.get()) {
                var records = consumer.poll(Duration.ofSeconds(1));
                for (var record : records) {
                    System.out.println(record.value());
                }
                try {
                    consumer.commitSync(records.nextOffsets());
                } catch (CommitFailedException | TimeoutException error) {
                    System.err.println("some records may be repeated: " + error);
                }
            }
        } finally {
            closed.complete(null);
        }
    }
}
