import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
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
            var running = new HashMap<String, CompletableFuture<AcknowledgeType>>();
            while (!stopping.get() || !running.isEmpty()) {
                // After a renewal, the poll returns the same job again.
                for (var job : worker.poll(Duration.ofSeconds(1))) {
                    var id = job.partition() + ":" + job.offset();
                    int waitMs = worker.acquisitionLockTimeoutMs().orElse(30_000) / 3;
                    var result = running
                        .computeIfAbsent(id, it -> CompletableFuture.supplyAsync(() -> work(job)))
                        .exceptionally(error -> {
                            error.printStackTrace();
                            return AcknowledgeType.RELEASE;
                        })
                        .completeOnTimeout(AcknowledgeType.RENEW, waitMs, TimeUnit.MILLISECONDS)
                        .join();
                    worker.acknowledge(job, result);
                    if (result != AcknowledgeType.RENEW) {
                        running.remove(id);
                    }
                }
                for (var error : worker.commitSync().values()) {
                    if (error.isPresent()) {
                        System.err.println("a job may run again: " + error.get());
                        running.clear();
                    }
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
