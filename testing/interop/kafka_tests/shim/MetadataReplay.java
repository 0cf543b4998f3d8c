package shim;

import java.io.File;
import java.util.List;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.ControlRecordType;
import org.apache.kafka.common.record.internal.ControlRecordUtils;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.MetadataRecordSerde;

/** A node's own replica of the metadata log, replayed by Kafka's classes. */
final class MetadataReplay {
    private final Node node;
    private final LogReader reader;
    private MetadataImage image = MetadataImage.EMPTY;
    private int leader = -1;

    MetadataReplay(Node node) {
        this.node = node;
        reader = new LogReader(new File(node.config().metadataLogDir(), "__cluster_metadata-0"));
    }

    synchronized MetadataImage image() {
        List<RecordBatch> batches = reader.readNewBatches();
        batches.forEach(this::replay);
        if (!batches.isEmpty() && node.isAlive()) {
            // A node writes a record before it applies it.
            AppliedOffset.await(node, image.offset());
        }
        return image;
    }

    synchronized int leader() {
        image();
        return leader;
    }

    private void replay(RecordBatch batch) {
        if (batch.baseOffset() > image.offset() + 1) {
            loadSnapshot();
        }
        if (batch.lastOffset() <= image.offset()) {
            return;
        }
        MetadataDelta delta = new MetadataDelta.Builder().setImage(image).build();
        addRecords(batch, delta);
        image = delta.apply(
            new MetadataProvenance(batch.lastOffset(), batch.partitionLeaderEpoch(), 0, true));
    }

    private void loadSnapshot() {
        MetadataDelta delta = new MetadataDelta.Builder().setImage(MetadataImage.EMPTY).build();
        try (var snapshot = new SnapshotFiles(node).openLatest()) {
            snapshot.records().batches().forEach(batch -> addRecords(batch, delta));
            var id = snapshot.snapshotId();
            image = delta.apply(new MetadataProvenance(id.offset() - 1, id.epoch(), 0, true));
        }
    }

    private void addRecords(RecordBatch batch, MetadataDelta delta) {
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
    }
}
