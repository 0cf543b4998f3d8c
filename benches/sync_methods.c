// Measures three ways to make the records of many logs durable every second, without a broker.
// These are the results of docs/decisions/0023-slow-logs-share-the-sync-journal.md.
//
//   cc -std=gnu23 -O2 -o sync_methods sync_methods.c
//   ./sync_methods DIRECTORY [LOGS]    # with LOGS, only the rows with that many logs
//
// A case appends the records of 30 seconds to random logs without a pause, and a reader copies each
// of them. It counts the CPU time of the whole machine and the bytes written to the directory's
// device, so nothing else should run. The directory must be on ext4 or XFS.
//
//   sync     Records go to their mapped segments. One `syncfs` per second.
//   ring     Records go to a mapped ring, which is synced every second and serves the reader. Each
//            log's records are written to its segment at once when the ring is full.
//   journal  Records go to their mapped segments. Their new bytes are copied to a journal every
//            second, and the segments are synced when that is full.

#define _GNU_SOURCE
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "system.h"

enum { SECONDS = 30, RECORD_BYTES = 530, HEAD_BYTES = 48, RING_BYTES = 64 << 20, PAGE = 4096 };
// With more logs, the kernel's default limit of maps leaves only `pwrite`.
enum { MAX_MAPS = 60000 };

enum method { SYNC, RING, JOURNAL, METHODS };

static const struct load {
    int logs, records_per_second;
} LOADS[] = {{12, 20000}, {1000, 2000}, {1000, 10000}, {10000, 10000}, {100000, 10000}};

static struct log {
    char *map;
    size_t size, copied; // `copied` bytes are in the journal or, with a ring, in the segment.
    int first, last;     // Its entries in the ring, which are numbered from 1.
} *logs;

static char record[RECORD_BYTES], response[RECORD_BYTES], *ring, *scratch;
static int next_entry[RING_BYTES / (HEAD_BYTES + RECORD_BYTES) + 2];

static double cpu_seconds(void) {
    long user, nice, system, irq, softirq;
    FILE *file = fopen("/proc/stat", "r");
    const char *format = "cpu %ld %ld %ld %*d %*d %ld %ld";
    check(fscanf(file, format, &user, &nice, &system, &irq, &softirq) - 5, "/proc/stat");
    fclose(file);
    return (double)(user + nice + system + irq + softirq) / sysconf(_SC_CLK_TCK);
}

static double device_bytes(void) {
    struct stat status;
    char path[64];
    long sectors;
    check(stat(".", &status), "stat");
    sprintf(path, "/sys/dev/block/%u:%u/stat", major(status.st_dev), minor(status.st_dev));
    FILE *file = fopen(path, "r");
    check(file ? fscanf(file, "%*d %*d %*d %*d %*d %*d %ld", &sectors) - 1 : -1, path);
    fclose(file);
    return sectors * 512.0;
}

// Log -1 is the ring or the journal.
static char *name_of(int index) {
    static char name[32];
    sprintf(name, "sync-methods-%d", index);
    return name;
}

static int open_log(int index, int flags) {
    return check(open(name_of(index), O_RDWR | flags, 0600), "open");
}

static void write_log(int index, const char *bytes, size_t len, size_t position) {
    int file = open_log(index, 0);
    check(pwrite(file, bytes, len, position), "pwrite");
    close(file);
}

static char *ring_record(int entry) {
    return ring + (size_t)(entry - 1) * (HEAD_BYTES + RECORD_BYTES) + HEAD_BYTES;
}

static void drain_ring(int count) {
    for (struct log *log = logs; log < logs + count; log++) {
        size_t len = 0;
        for (int entry = log->first; entry; entry = next_entry[entry], len += RECORD_BYTES) {
            memcpy(scratch + len, ring_record(entry), RECORD_BYTES);
        }
        if (len) write_log(log - logs, scratch, len, log->copied);
        log->copied = log->size, log->first = log->last = 0;
    }
}

// Returns the number of bytes written.
static size_t write_journal(int journal, int count, size_t position) {
    size_t len = 0;
    for (struct log *log = logs; log < logs + count; log++) {
        size_t bytes = log->size - log->copied;
        if (!bytes) continue;
        memcpy(scratch + len + HEAD_BYTES, log->map + log->copied, bytes);
        len += HEAD_BYTES + bytes, log->copied = log->size;
    }
    len = (len + PAGE - 1) / PAGE * PAGE;
    check(pwrite(journal, scratch, len, position), "pwrite");
    return len;
}

static void append(enum method method, struct log *log, size_t *used) {
    if (method == RING) {
        int entry = *used / (HEAD_BYTES + RECORD_BYTES) + 1;
        *(log->last ? &next_entry[log->last] : &log->first) = entry;
        next_entry[log->last = entry] = 0;
        *used += HEAD_BYTES + RECORD_BYTES;
        memcpy(response, memcpy(ring_record(entry), record, RECORD_BYTES), RECORD_BYTES);
    } else if (log->map) {
        memcpy(response, memcpy(log->map + log->size, record, RECORD_BYTES), RECORD_BYTES);
    } else {
        write_log(log - logs, memcpy(response, record, RECORD_BYTES), RECORD_BYTES, log->size);
    }
    log->size += RECORD_BYTES;
}

// Prints CPU microseconds per record, and the device's bytes per byte of a record.
static void measure(enum method method, const struct load *load) {
    long records = (long)SECONDS * load->records_per_second;
    size_t log_bytes = 2 * records * RECORD_BYTES / load->logs + 4 * PAGE, used = 0;
    logs = calloc(load->logs, sizeof *logs);
    for (int index = 0; index < load->logs; index++) {
        int file = open_log(index, O_CREAT | O_TRUNC);
        check(fallocate(file, 0, 0, log_bytes), "fallocate");
        if (method != RING && load->logs <= MAX_MAPS) logs[index].map = map_file(file, log_bytes);
        if (method == JOURNAL) madvise(logs[index].map, log_bytes, MADV_RANDOM);
        close(file);
    }
    int shared = open_log(-1, O_CREAT | O_TRUNC | (method == JOURNAL ? O_DIRECT : 0));
    check(fallocate(shared, 0, 0, RING_BYTES), "fallocate");
    if (method == RING) ring = memset(map_file(shared, RING_BYTES), 1, RING_BYTES);
    check(syncfs(shared), "syncfs");

    double cpu = cpu_seconds(), written = device_bytes();
    size_t second_bytes = (size_t)load->records_per_second * (HEAD_BYTES + RECORD_BYTES) + PAGE;
    for (int second = 1; second <= SECONDS; second++) {
        for (int count = 0; count < load->records_per_second; count++) {
            append(method, &logs[random() % load->logs], &used);
        }
        if (method == JOURNAL) used += write_journal(shared, load->logs, used);
        if (method != SYNC) check(fdatasync(shared), "fdatasync");
        if (method == SYNC || second == SECONDS || used + second_bytes > RING_BYTES) {
            if (method == RING) drain_ring(load->logs);
            check(syncfs(shared), "syncfs");
            used = 0;
        }
    }
    printf(" %.1f (%.2f) |", (cpu_seconds() - cpu) * 1e6 / records,
           (device_bytes() - written) / records / RECORD_BYTES);

    for (int index = -1; index < load->logs; index++) {
        if (index >= 0 && logs[index].map) munmap(logs[index].map, log_bytes);
        unlink(name_of(index));
    }
    if (method == RING) munmap(ring, RING_BYTES);
    close(shared);
    free(logs);
}

int main(int count, char **arguments) {
    if (count != 2 && count != 3) {
        fputs("usage: sync_methods DIRECTORY [LOGS]\n", stderr);
        return 2;
    }
    check(chdir(arguments[1]), arguments[1]);
    setbuf(stdout, NULL);
    memset(record, 7, sizeof record);
    scratch = memset(aligned_alloc(PAGE, RING_BYTES), 0, RING_BYTES);
    puts("| Logs | Records/s | Sync every log | Ring | Journal |\n| --- | --- | --- | --- | --- |");
    for (const struct load *load = LOADS; load < LOADS + sizeof LOADS / sizeof *LOADS; load++) {
        if (count == 3 && atoi(arguments[2]) != load->logs) continue;
        printf("| %d | %d |", load->logs, load->records_per_second);
        for (enum method method = 0; method < METHODS; method++) {
            if (method == JOURNAL && load->logs > MAX_MAPS) {
                printf(" |");
            } else {
                measure(method, load);
            }
        }
        puts("");
    }
    return 0;
}
