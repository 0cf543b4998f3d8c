import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteBufferDeserializer;

/** Works on the topic {@code jobs} as a member of the share group {@code workers}, until Ctrl-C. */
public class JobWorker {
    public static void main(String[] args) {
        var stopping = new AtomicBoolean();
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping.set(true);
            closed.join();
        }));

        Map<String, Object> settings = Map.of(
            "bootstrap.servers", args[0],
            "group.id", "workers",
            "share.acknowledgement.mode", "explicit",
            "share.acquire.mode", "record_limit",
            "max.poll.records", 1);
        var bytes = new ByteBufferDeserializer();
        try (var worker = new KafkaShareConsumer<>(settings, bytes, bytes)) {
            worker.subscribe(List.of("jobs"));
            while (!stopping.get()) {
                for (var job : worker.poll(Duration.ofSeconds(1))) {
                    worker.acknowledge(job, work(job));
                }
                for (var error : worker.commitSync().values()) {
                    error.ifPresent(it -> System.err.println("a job may run again: " + it));
                }
            }
        } finally {
            closed.complete(null);
        }
    }

    static AcknowledgeType work(ConsumerRecord<ByteBuffer, ByteBuffer> job) {
        var value = job.value() == null ? ByteBuffer.allocate(0) : job.value();
        String text;
        try {
            text = StandardCharsets.UTF_8.newDecoder().decode(value).toString();
        } catch (CharacterCodingException error) {
            return AcknowledgeType.REJECT;
        }
        int attempt = job.deliveryCount().orElseThrow();
        System.out.println(text + " (attempt " + attempt + ")");
        // This stands for a failure that a retry can fix, such as a timeout.
        if (text.equals("flaky") && attempt == 1) {
            return AcknowledgeType.RELEASE;
        }
        return AcknowledgeType.ACCEPT;
    }
}
