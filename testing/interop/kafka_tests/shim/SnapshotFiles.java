package shim;

import java.io.File;
import java.util.Arrays;
import java.util.Comparator;
import org.apache.kafka.server.common.OffsetAndEpoch;
import org.apache.kafka.snapshot.FileRawSnapshotReader;

/** The snapshots of a node's metadata log. */
record SnapshotFiles(Node node) {
    /** Returns null if there is no snapshot. */
    OffsetAndEpoch latestId() {
        return Arrays.stream(directory().list())
            .filter(name -> name.matches("[0-9]+-[0-9]+[.]checkpoint"))
            .max(Comparator.naturalOrder())
            .map(name -> name.split("[-.]"))
            .map(parts -> new OffsetAndEpoch(Long.parseLong(parts[0]), Integer.parseInt(parts[1])))
            .orElse(null);
    }

    FileRawSnapshotReader openLatest() {
        return FileRawSnapshotReader.open(directory().toPath(), latestId());
    }

    private File directory() {
        return new File(node.config().metadataLogDir(), "__cluster_metadata-0");
    }
}
