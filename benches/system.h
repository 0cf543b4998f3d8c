// Checked system calls for the C programs, which define _GNU_SOURCE.

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static inline long check(long result, const char *what) {
    if (result < 0) {
        perror(what);
        exit(1);
    }
    return result;
}

static inline double seconds(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

// Creates a file that vanishes when it is closed.
static inline int create_file(int flags, off_t bytes) {
    char name[] = "bench-XXXXXX";
    int file = (int)check(mkostemp(name, flags), "cannot create a file");
    check(unlink(name), "unlink");
    check(fallocate(file, 0, 0, bytes), "fallocate");
    return file;
}

static inline char *map_file(int file, size_t bytes) {
    char *map = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    check(map == MAP_FAILED ? -1 : 0, "mmap");
    return map;
}
