import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;

/** Tests against the binary in the property "milena", or else Spring's embedded Kafka. */
class BrokerStartTest {
    static String servers;
    static AutoCloseable broker;

    @BeforeAll
    static void startBroker() throws Exception {
        String binary = System.getProperty("milena", "");
        long began = System.nanoTime();
        if (binary.isEmpty()) {
            var kafka = new EmbeddedKafkaKraftBroker(1, 3, "orders");
            kafka.afterPropertiesSet();
            servers = kafka.getBrokersAsString();
            broker = kafka::destroy;
        } else {
            Process milena = new ProcessBuilder(binary, "dev", "--json", "--topic", "orders:3")
                .redirectError(ProcessBuilder.Redirect.INHERIT).start();
            String ready = milena.inputReader().readLine();
            servers = ready.split("\"bootstrap_servers\":\"")[1].split("\"")[0];
            broker = () -> {
                milena.destroy();
                milena.waitFor();
            };
        }
        long took = System.nanoTime() - began;
        System.out.println("start_ns=" + took);
    }

    @AfterAll
    static void stopBroker() throws Exception {
        broker.close();
    }

    @Test
    void theTopicHasItsPartitions() throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", servers))) {
            var topics = admin.describeTopics(List.of("orders")).allTopicNames().get();
            assertEquals(3, topics.get("orders").partitions().size());
        }
    }

    @Test
    void aGroupReadsAnOrder() throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", servers, "group.id", "billing", "auto.offset.reset", "earliest");
        var serializer = new StringSerializer();
        try (var producer = new KafkaProducer<>(settings, serializer, serializer)) {
            producer.send(new ProducerRecord<>("orders", "order")).get();
        }
        var deserializer = new StringDeserializer();
        try (var consumer = new KafkaConsumer<>(settings, deserializer, deserializer)) {
            consumer.subscribe(List.of("orders"));
            assertEquals("order", consumer.poll(Duration.ofSeconds(60)).iterator().next().value());
        }
    }
}
