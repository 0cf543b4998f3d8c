"""Divides the CPU time of running nodes by purpose, with `perf`.

A sample in the kernel has the first purpose that matches a function on its stack. Any other has
the first that matches its own function, because a release build has no frame pointers.
"""

import re
import signal
import subprocess
import tempfile
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager

SAMPLES_PER_SECOND = 4000
WAITING = "Kernel: waiting and waking"
KERNEL = {
    "Kernel: sockets": r"^(tcp_|inet_|sock_|__sys_(recv|send)|net_rx)",
    "Kernel: files and pages": r"^(ext4_|xfs_|iomap_|vfs_|blk)|page_fault|mmap|munmap|madvise",
}
RUNTIME = "Runtime, connections and others"
USER = {
    "Encryption and decompression": r"aesni|ring_core|ring::|rustls|ZSTD_|HUF_|FSE_|LZ4",
    "Allocation, copies and comparisons": r"alloc\b|free\b|_chunk|^__mem|^<?(bytes|alloc)::",
    "HTTP and JSON": r"^<*(hyper|http|axum|tower|matchit|serde|base64|milena_http)",
    "Encoding, decoding and checksums": r"^<*milena_protocol|crc",
    "Storage and replication": r"^<*milena_(storage|replication|cluster::replica)",
    "Coordinators, handlers and metadata": (
        r"^<*milena_(coordinators|cluster|base|broker::(coordinators|handlers|request_steps))"
    ),
}
PURPOSES = [WAITING, *KERNEL, *USER, RUNTIME]


def purpose_of(frames: list[tuple[str, str]]) -> str:
    """`frames` are addresses and functions, from the innermost on."""
    kernel = [function for address, function in frames if address.startswith("ffff")]
    patterns, functions = (KERNEL, kernel) if kernel else (USER, [frames[0][1]])
    for purpose, pattern in patterns.items():
        if any(re.search(pattern, function) for function in functions):
            return purpose
    return WAITING if kernel else RUNTIME


def count_purposes(script: str) -> Counter[str]:
    """Reads the output of `perf script`, in which an empty line ends a stack."""
    stacks = (re.findall(r"^\s*(\w+) (.+)$", it, re.MULTILINE) for it in script.split("\n\n"))
    return Counter(purpose_of(frames) for frames in stacks if frames)


@contextmanager
def profiling(pids: Iterable[int], report: Callable[[str], None]) -> Iterator[None]:
    """Samples the processes during its body, and then reports their shares."""
    with tempfile.TemporaryDirectory(prefix="together-perf-") as directory:
        data = f"{directory}/perf.data"
        options = ["-q", "-g", "-e", "cpu-clock", "-F", str(SAMPLES_PER_SECOND), "-o", data]
        # Attaching to a process fails if one of its threads exits meanwhile.
        perf = subprocess.Popen(["perf", "record", "--all-cpus", *options])
        try:
            yield
        finally:
            perf.send_signal(signal.SIGINT)
            perf.wait()
        script = ["perf", "script", "-i", data, "-F", "ip,sym", "--no-inline"]
        script += ["--pid", ",".join(map(str, pids))]
        counts = count_purposes(subprocess.check_output(script, text=True))
    shares = (f"{it} {counts[it] / counts.total():.0%}" for it in PURPOSES if counts[it])
    report(f"{counts.total()} samples: {'; '.join(shares)}")
