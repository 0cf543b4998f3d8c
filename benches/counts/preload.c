// Preloaded into a node under Callgrind: gives `node.py` control of its clock and its counters.
//
// Time is a number in a shared file. A thread that waits with a timeout writes its deadline there,
// and gets a signal once the benchmark has moved the time that far.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/futex.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

#define WAKE_SIGNAL SIGRTMIN
#define INSTRUMENT_SIGNAL (SIGRTMIN + 1)
#define DUMP_SIGNAL (SIGRTMIN + 2)
#define MAX_THREADS 4096
#define SECOND 1000000000L
#define GET_AUXV 0x41555856

// Times are in nanoseconds.
static volatile struct shared {
    int64_t now, wall_clock_offset, thread_count;
    struct waiter {
        int64_t deadline, thread_id;
    } waiters[MAX_THREADS];
} *shared;

static __thread volatile struct waiter *waiter __attribute__((tls_model("initial-exec")));
static long (*real_syscall)(long, ...);

static int64_t nanoseconds(const struct timespec *time) {
    if (time->tv_sec > INT32_MAX) return INT32_MAX * SECOND;
    return time->tv_sec * SECOND + time->tv_nsec;
}

// Returns whether the thread has to wait.
static int begin_wait(int64_t deadline) {
    if (deadline <= shared->now) return 0;
    if (!waiter) {
        int64_t index = __sync_fetch_and_add(&shared->thread_count, 1);
        if (index >= MAX_THREADS) errx(1, "too many threads");
        waiter = &shared->waiters[index];
        waiter->thread_id = gettid();
    }
    waiter->deadline = deadline;
    return 1;
}

// Returns whether a signal has ended the wait.
static int end_wait(long result) {
    waiter->deadline = 0;
    return result < 0 && errno == EINTR;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int is_cpu = clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
    if (!shared || is_cpu) return real_syscall(SYS_clock_gettime, clock, time);
    int is_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    int64_t now = shared->now + (is_wall ? shared->wall_clock_offset : 0);
    *time = (struct timespec){now / SECOND, now % SECOND};
    return 0;
}

int clock_nanosleep(clockid_t id, int flags, const struct timespec *time, struct timespec *left) {
    // The node's work takes no time here.
    while (id == CLOCK_PROCESS_CPUTIME_ID) pause();
    int64_t deadline = nanoseconds(time) + (flags & TIMER_ABSTIME ? 0 : shared->now);
    while (begin_wait(deadline)) end_wait(pause());
    return 0;
}

int nanosleep(const struct timespec *time, struct timespec *left) {
    return clock_nanosleep(CLOCK_MONOTONIC, 0, time, left);
}

int epoll_wait(int epoll, struct epoll_event *events, int capacity, int ms) {
    if (ms <= 0) return epoll_pwait(epoll, events, capacity, ms, NULL);
    for (int64_t deadline = shared->now + ms * (SECOND / 1000); begin_wait(deadline);) {
        int count = epoll_pwait(epoll, events, capacity, -1, NULL);
        if (!end_wait(count)) return count;
    }
    return 0;
}

// Rust's locks and condition variables wait through this function.
long syscall(long number, ...) {
    va_list list;
    va_start(list, number);
    long a = va_arg(list, long), b = va_arg(list, long), c = va_arg(list, long);
    long d = va_arg(list, long), e = va_arg(list, long), f = va_arg(list, long);
    va_end(list);
    int operation = b & FUTEX_CMD_MASK;
    if (number != SYS_futex || !d || (operation != FUTEX_WAIT && operation != FUTEX_WAIT_BITSET))
        return real_syscall(number, a, b, c, d, e, f);
    int64_t deadline = nanoseconds((void *)d) + (operation == FUTEX_WAIT ? shared->now : 0);
    while (begin_wait(deadline)) {
        long result = real_syscall(number, a, b, c, NULL, e, f);
        if (!end_wait(result)) return result;
    }
    errno = ETIMEDOUT;
    return -1;
}

// Valgrind unmaps the vDSO, but the kernel's copy of the auxiliary vector still points to it.
// If that copy is unavailable, rustix reads /proc/self/auxv, which Valgrind corrects.
static void hide_auxiliary_vector(void) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_prctl, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args)),
        BPF_JUMP(BPF_JMP | BPF_JEQ, GET_AUXV, 0, 1),
        BPF_STMT(BPF_RET, SECCOMP_RET_ERRNO | EINVAL),
        BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)) err(1, "no_new_privs");
    if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program)) err(1, "seccomp");
}

static void *serve_commands(void *signals) {
    for (int command; !sigwait(signals, &command);) {
        if (command == INSTRUMENT_SIGNAL) {
            CALLGRIND_START_INSTRUMENTATION;
            VALGRIND_CLO_CHANGE("--trace-syscalls=yes");
        } else {
            // Unlike CALLGRIND_DUMP_STATS, this covers all threads.
            VALGRIND_MONITOR_COMMAND("dump");
        }
    }
    return NULL;
}

static void interrupt(int signal) {}

__attribute__((constructor)) static void start(void) {
    real_syscall = dlsym(RTLD_NEXT, "syscall");
    // Valgrind's launcher loads this library too.
    if (!RUNNING_ON_VALGRIND) return;
    hide_auxiliary_vector();
    int file = open(getenv("COUNTS_CLOCK"), O_RDWR);
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED) err(1, "COUNTS_CLOCK");
    close(file);
    sigaction(WAKE_SIGNAL, &(struct sigaction){.sa_handler = interrupt}, NULL);

    static sigset_t commands;
    sigaddset(&commands, INSTRUMENT_SIGNAL);
    sigaddset(&commands, DUMP_SIGNAL);
    pthread_sigmask(SIG_BLOCK, &commands, NULL);
    pthread_t thread;
    if (pthread_create(&thread, NULL, serve_commands, &commands)) errx(1, "cannot start a thread");
}
