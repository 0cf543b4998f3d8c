package shim;

import java.io.File;
import java.time.Duration;
import java.util.List;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.ControlRecordType;
import org.apache.kafka.common.record.internal.ControlRecordUtils;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.MetadataRecordSerde;

/** A node's own replica of the metadata log, replayed by Kafka's classes. */
final class MetadataReplay {
    /** A node applies a record soon after it has written it, and its files do not show when. */
    private static final Duration APPLY_DELAY = Duration.ofMillis(80);

    private final LogReader reader;
    private MetadataImage image = MetadataImage.EMPTY;
    private int leader = -1;

    MetadataReplay(String directory) {
        reader = new LogReader(new File(directory, "__cluster_metadata-0"));
    }

    synchronized MetadataImage image() {
        List<RecordBatch> batches = reader.readNewBatches();
        batches.forEach(this::replay);
        if (!batches.isEmpty()) {
            Utils.sleep(APPLY_DELAY.toMillis());
        }
        return image;
    }

    synchronized int leader() {
        image();
        return leader;
    }

    private void replay(RecordBatch batch) {
        if (batch.lastOffset() <= image.offset()) {
            return;
        }
        MetadataDelta delta = new MetadataDelta.Builder().setImage(image).build();
        for (var record : batch) {
            if (!batch.isControlBatch()) {
                var value = new ByteBufferAccessor(record.value());
                var message = MetadataRecordSerde.INSTANCE.read(value, value.remaining()).message();
                if (!message.getClass().getName().endsWith("TransactionRecord")) {
                    delta.replay(message);
                }
            } else if (ControlRecordType.parse(record.key()) == ControlRecordType.LEADER_CHANGE) {
                leader = ControlRecordUtils.deserializeLeaderChangeMessage(record).leaderId();
            }
        }
        image = delta.apply(
            new MetadataProvenance(batch.lastOffset(), batch.partitionLeaderEpoch(), 0, true));
    }
}
