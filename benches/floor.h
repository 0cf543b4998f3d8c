// What floor.c and workloads/replicated_floor.c share.

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdatomic.h>
#include <stdint.h>

#include "system.h"

#if defined(__x86_64__)
#include <nmmintrin.h>
#define crc32c_word _mm_crc32_u64
#else
#include <arm_acle.h>
#define crc32c_word __crc32cd
#endif

static atomic_uint_fast64_t checksums; // Keeps the compiler from omitting them.

// Three independent streams keep the CPU's CRC unit busy. Combining them would cost a constant.
static void checksum(const uint64_t *words, size_t bytes) {
    size_t third = bytes / 24;
    uint64_t a = 0, b = 0, c = 0;
    for (size_t at = 0; at < third; at++) {
        a = crc32c_word(a, words[at]);
        b = crc32c_word(b, words[third + at]);
        c = crc32c_word(c, words[2 * third + at]);
    }
    atomic_store_explicit(&checksums, a ^ b ^ c, memory_order_relaxed);
}

static void disable_delay(int connection) {
    check(setsockopt(connection, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)), "setsockopt");
}

// Listens on a free port, and sets its address.
static int listen_on_loopback(struct sockaddr_in *address) {
    int listener = (int)check(socket(AF_INET, SOCK_STREAM, 0), "socket");
    socklen_t length = sizeof *address;
    *address = (struct sockaddr_in){AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    check(bind(listener, (struct sockaddr *)address, length), "bind");
    check(getsockname(listener, (struct sockaddr *)address, &length), "port");
    check(listen(listener, SOMAXCONN), "listen");
    return listener;
}
