package shim;

import java.io.File;
import java.util.Optional;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.PartitionRegistration;
import org.apache.kafka.metadata.Replicas;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/** Stands for Kafka's `Partition` and `UnifiedLog`, as far as a node's files show them. */
record ReplicaView(Node node, TopicPartition partition) implements Call.Responder {
    /** Returns a proxy, or null if the node has no such replica. */
    static Object of(Node node, Object partition, Class<?> type) {
        ReplicaView view = new ReplicaView(node, (TopicPartition) partition);
        PartitionRegistration state = view.state();
        boolean exists = state != null && Replicas.contains(state.replicas, node.id())
            && (type == UnifiedLog.class || node.brokerState() == BrokerState.RUNNING);
        return exists ? Call.proxy(type, view) : null;
    }

    @Override
    public Object respond(Call call) {
        return switch (call.method()) {
            case "leaderLogIfLocal" ->
                state().leader == node.id() ? Call.proxy(UnifiedLog.class, this) : null;
            case "leaderIdIfLocal" -> state().leader == node.id() ? node.id() : null;
            case "leaderReplicaIdOpt" -> state().leader;
            case "getLeaderEpoch" -> state().leaderEpoch;
            case "isLeader" -> state().leader == node.id();
            case "dir" -> directory().orElseThrow(call::unavailable);
            case "parentDir" -> directory().orElseThrow(call::unavailable).getParent();
            case "logEndOffset" -> directory().stream()
                .flatMap(directory -> new LogReader(directory).readNewBatches().stream())
                .mapToLong(RecordBatch::nextOffset).max().orElse(0);
            default -> throw call.unavailable();
        };
    }

    private PartitionRegistration state() {
        TopicImage topic = node.image().topics().getTopic(partition.topic());
        return topic == null ? null : topic.partitions().get(partition.partition());
    }

    private Optional<File> directory() {
        return node.config().logDirs().stream()
            .map(parent -> new File(parent, partition.toString()).getAbsoluteFile())
            .filter(File::exists).findFirst();
    }
}
