import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.state.StateSnapshotContext;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.operators.AbstractStreamOperator;
import org.apache.flink.streaming.api.operators.OneInputStreamOperator;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;

/** Writes STRATEGY|COUNT|VALUE for each order. The argument is the directory of its files. */
public final class FlinkCounts {
    private FlinkCounts() {}

    public static void main(String[] arguments) throws Exception {
        Path directory = Path.of(arguments[0]);
        Properties settings = new Properties();
        try (var reader = Files.newBufferedReader(directory.resolve("job.properties"))) {
            settings.load(reader);
        }
        var job = StreamExecutionEnvironment.createLocalEnvironment(1, configure(directory));
        var source = KafkaSource.<String>builder()
            .setProperties(settings)
            .setTopics("orders")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var counts = job.fromSource(source, WatermarkStrategy.noWatermarks(), "orders")
            .keyBy(value -> 0, Types.INT)
            .transform("count", Types.STRING, new Counter(arguments[0]));
        for (var strategy : TransactionNamingStrategy.values()) {
            counts.map(line -> strategy + "|" + line).sinkTo(buildSink(settings, strategy));
        }
        job.execute();
    }

    private static Configuration configure(Path directory) throws IOException {
        Path checkpoints = Files.createDirectories(directory.resolve("checkpoints"));
        Configuration config = new Configuration();
        config.setString("execution.checkpointing.interval", "2s");
        config.setString("execution.checkpointing.dir", checkpoints.toUri().toString());
        config.setString("rest.bind-address", "127.0.0.1");
        config.setString("jobmanager.bind-host", "127.0.0.1");
        findLatest(checkpoints).ifPresent(
            file -> config.setString("execution.state-recovery.path", file.toUri().toString()));
        return config;
    }

    private static Optional<Path> findLatest(Path checkpoints) throws IOException {
        try (var files = Files.walk(checkpoints)) {
            return files.filter(file -> file.endsWith("_metadata"))
                .max(Comparator.comparingLong(file -> file.toFile().lastModified()));
        }
    }

    private static KafkaSink<String> buildSink(
            Properties settings, TransactionNamingStrategy strategy) {
        return KafkaSink.<String>builder()
            .setKafkaProducerConfig(settings)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("flink-" + strategy)
            .setTransactionNamingStrategy(strategy)
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                .setTopic("counts")
                .setValueSerializationSchema(new SimpleStringSchema())
                .build())
            .build();
    }

    /**
     * Numbers the records. Once the file "hold" exists, it blocks the task after the next snapshot
     * with records, so that the sinks never learn that the checkpoint is complete.
     */
    private static final class Counter extends AbstractStreamOperator<String>
            implements OneInputStreamOperator<String, String> {
        private final String directory;
        private boolean hasNewRecords;

        Counter(String directory) {
            this.directory = directory;
        }

        @Override
        public void processElement(StreamRecord<String> element) throws Exception {
            var count = getPartitionedState(new ValueStateDescriptor<>("count", Types.LONG));
            count.update(count.value() == null ? 1 : count.value() + 1);
            output.collect(element.replace(count.value() + "|" + element.getValue()));
            hasNewRecords = true;
        }

        @Override
        public void snapshotState(StateSnapshotContext context) throws Exception {
            super.snapshotState(context);
            if (hasNewRecords && Files.exists(Path.of(directory, "hold"))) {
                String checkpoint = Long.toString(context.getCheckpointId());
                getContainingTask().getMailboxExecutorFactory().createExecutor(0).execute(() -> {
                    Files.writeString(Path.of(directory, "held"), checkpoint);
                    new CountDownLatch(1).await();
                }, "hold");
            }
            hasNewRecords = false;
        }
    }
}
