// Measures the CPU time of four ways to append batches to files, without a broker. These are the
// results of docs/decisions/0014-write-buffer-and-sync-journal.md.
//
//   cc -std=gnu23 -O2 -o write_methods write_methods.c
//   ./write_methods DIRECTORY
//
// Each case writes 512 MiB to preallocated logs in turn, and syncs them after every 128 MiB. The
// directory must be on ext4 or XFS. Kernel threads that write pages back are not counted.

#define _GNU_SOURCE
#include "system.h"

enum { TOTAL_BYTES = 512 << 20, SYNC_BYTES = 128 << 20, MAX_LOGS = 1000, PAGE_BYTES = 4096 };

enum method { WRITE, WRITE_AND_DROP, MAP_AND_DROP, BUFFER, METHODS };

static const char *const NAMES[METHODS] = {
    "`pwrite`",
    "`pwrite`, and synced pages dropped",
    "Copy into the segment's map, and synced pages dropped",
    "Copy into a reused mapped file, then `O_DIRECT`",
};

static const struct load {
    size_t batch_bytes;
    int logs;
    size_t chunk_bytes; // Of a direct write. Each log has one chunk of the mapped file.
} LOADS[] = {
    {16000, 1, 2 << 20},
    {16000, 12, 2 << 20},
    {16000, MAX_LOGS, 64 << 10},
    {900000, 1, 2 << 20},
};

static char batch[900000];

static struct log {
    int file;
    char *map; // The log's file, or its chunk.
} logs[MAX_LOGS];

static void append_buffered(const struct load *load, struct log *log, size_t position) {
    for (size_t copied = 0; copied < load->batch_bytes;) {
        size_t filled = (position + copied) % load->chunk_bytes;
        size_t room = load->chunk_bytes - filled, rest = load->batch_bytes - copied;
        size_t bytes = rest < room ? rest : room;
        memcpy(log->map + filled, batch + copied, bytes);
        if (bytes == room) {
            size_t start = position + copied - filled;
            check(pwrite(log->file, log->map, load->chunk_bytes, start), "pwrite");
        }
        copied += bytes;
    }
}

static void sync_log(enum method method, struct log *log, size_t end) {
    check(fdatasync(log->file), "fdatasync");
    end -= end % PAGE_BYTES;
    if (method == MAP_AND_DROP) check(madvise(log->map, end, MADV_DONTNEED), "madvise");
    if (method == MAP_AND_DROP || method == WRITE_AND_DROP) {
        posix_fadvise(log->file, 0, end, POSIX_FADV_DONTNEED);
    }
}

// Returns CPU seconds per GiB.
static double measure(enum method method, const struct load *load) {
    size_t log_bytes = TOTAL_BYTES / load->logs, buffer_bytes = load->chunk_bytes * load->logs;
    int buffer_file = create_file(0, buffer_bytes);
    char *buffer = map_file(buffer_file, buffer_bytes);
    madvise(buffer, buffer_bytes, MADV_HUGEPAGE);
    memset(buffer, 1, buffer_bytes);
    for (int index = 0; index < load->logs; index++) {
        struct log *log = &logs[index];
        log->file = create_file(method == BUFFER ? O_DIRECT : 0, log_bytes);
        log->map = method == MAP_AND_DROP ? map_file(log->file, log_bytes)
                                          : buffer + index * load->chunk_bytes;
    }

    double started = seconds(CLOCK_PROCESS_CPUTIME_ID);
    size_t position = 0, synced = 0;
    while (position + load->batch_bytes <= log_bytes) {
        for (struct log *log = logs; log < logs + load->logs; log++) {
            if (method == BUFFER) {
                append_buffered(load, log, position);
            } else if (method == MAP_AND_DROP) {
                memcpy(log->map + position, batch, load->batch_bytes);
            } else {
                check(pwrite(log->file, batch, load->batch_bytes, position), "pwrite");
            }
        }
        position += load->batch_bytes;
        int is_last = position + load->batch_bytes > log_bytes;
        if (is_last || (position - synced) * load->logs >= SYNC_BYTES) {
            for (int index = 0; index < load->logs; index++) {
                sync_log(method, &logs[index], position);
            }
            synced = position;
        }
    }
    double spent = seconds(CLOCK_PROCESS_CPUTIME_ID) - started;

    for (struct log *log = logs; log < logs + load->logs; log++) {
        if (method == MAP_AND_DROP) munmap(log->map, log_bytes);
        close(log->file);
    }
    munmap(buffer, buffer_bytes);
    close(buffer_file);
    return spent * (1 << 30) / (position * load->logs);
}

int main(int count, char **arguments) {
    if (count != 2) {
        fputs("usage: write_methods DIRECTORY\n", stderr);
        return 2;
    }
    check(chdir(arguments[1]), arguments[1]);
    memset(batch, 7, sizeof batch);
    puts("| Method | 16 kB, 1 log | 16 kB, 12 logs | 16 kB, 1,000 logs | 900 kB, 1 log |");
    puts("| --- | --- | --- | --- | --- |");
    for (enum method method = 0; method < METHODS; method++) {
        printf("| %s |", NAMES[method]);
        for (size_t index = 0; index < sizeof LOADS / sizeof *LOADS; index++) {
            printf(" %.2f |", measure(method, &LOADS[index]));
        }
        puts("");
    }
    return 0;
}
