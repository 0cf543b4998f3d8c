import java.util.ArrayList;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringSerializer;

/** Produces eleven records to the topic {@code greetings}. */
public class SafeProducer {
    public static void main(String[] args) throws ExecutionException, InterruptedException {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", args[0],
            "acks", "all",
            "enable.idempotence", true,
            "delivery.timeout.ms", 120_000);
        var strings = new StringSerializer();
        try (var producer = new KafkaProducer<>(settings, strings, strings)) {
            // send() queues the record, and get() waits for the broker. It throws on a failure.
            var stored = producer.send(new ProducerRecord<>("greetings", "hello")).get();
            System.out.println("partition " + stored.partition() + ", offset " + stored.offset());

            // Records that are only queued share batches.
            var deliveries = new ArrayList<Future<RecordMetadata>>();
            for (int number = 1; number <= 10; number++) {
                var record = new ProducerRecord<>("greetings", "user-" + number, "hello " + number);
                deliveries.add(producer.send(record));
            }
            for (var delivery : deliveries) {
                delivery.get();
            }
        }
    }
}
