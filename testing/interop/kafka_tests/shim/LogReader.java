package shim;

import java.io.EOFException;
import java.io.File;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.RandomAccessFile;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.record.internal.DefaultRecordBatch;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.record.internal.Records;

/** Follows the segments of a log that a node is writing. */
final class LogReader {
    private final File directory;
    private final Map<File, Long> positions = new HashMap<>();

    LogReader(File directory) {
        this.directory = directory;
    }

    /** Returns the complete batches that no earlier call has returned. */
    List<RecordBatch> readNewBatches() {
        List<RecordBatch> batches = new ArrayList<>();
        File[] segments = directory.listFiles((parent, name) -> name.endsWith(".log"));
        if (segments != null) {
            Arrays.stream(segments).sorted().forEach(segment -> read(segment, batches));
        }
        return batches;
    }

    private void read(File segment, List<RecordBatch> batches) {
        try (RandomAccessFile file = new RandomAccessFile(segment, "r")) {
            file.seek(positions.getOrDefault(segment, 0L));
            for (RecordBatch batch = readBatch(file); batch != null; batch = readBatch(file)) {
                batches.add(batch);
                positions.put(segment, file.getFilePointer());
            }
        } catch (EOFException | FileNotFoundException end) {
            // The segment ends here, or the node has deleted it.
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Returns null at preallocated space, and at a batch that is only partly written. */
    private static RecordBatch readBatch(RandomAccessFile file) throws IOException {
        byte[] header = new byte[DefaultRecordBatch.RECORD_BATCH_OVERHEAD];
        file.readFully(header);
        int size = Records.LOG_OVERHEAD + ByteBuffer.wrap(header).getInt(Records.SIZE_OFFSET);
        if (size < header.length || size > file.length()
            || header[Records.MAGIC_OFFSET] != RecordBatch.MAGIC_VALUE_V2) {
            return null;
        }
        byte[] bytes = Arrays.copyOf(header, size);
        file.readFully(bytes, header.length, size - header.length);
        RecordBatch batch = MemoryRecords.readableRecords(ByteBuffer.wrap(bytes)).firstBatch();
        return batch.isValid() ? batch : null;
    }
}
