"""Divides a profile by purpose.

A function has the first purpose whose pattern matches its path. Any other, such as `memcpy`, is
divided among its callers. Inlined code counts for the function that contains it.
"""

import re
from collections import defaultdict
from functools import cache

from .profile import Profile

REPLICAS = "replication::replicas::"
RUNTIME = "Runtime and other tasks"
PURPOSES = {
    "Checksums": r"crc|protocol::.*crc32",
    "Validation and decompression": r"protocol::record::(validate|lz4|compression)",
    "Encoding and decoding": r"protocol::(?!record|ids|partition)",
    "Reads": r"storage::log::read(?!.*::(offsets|pace|is_directory_full)$)",
    "Commits": (
        rf"cluster::replica::(?!follower)|storage::.*update_high_watermark|{REPLICAS}"
        r"(replica_state|leader::pending_acks|partition::(followers|acknowledge))"
    ),
    "Write buffer": r"storage::fast_writes::write_buffer",
    "Syncs and maintenance": (
        r"storage::(directory|.*sync_journal|log::(flush|idle|tail_checkpoint))"
        rf"|{REPLICAS}maintenance"
    ),
    "Appends": r"storage::log::(append|admission|writer|preallocation)",
    "Finding partitions": rf"{REPLICAS}(registry|replica_manager)|.*(footprint|prefetch)",
    "Followers' fetchers": rf"{REPLICAS}(fetcher|follower|partition::follow)|client::",
    "Serving fetches": rf"broker::handlers::fetch|{REPLICAS}fetch_session",
    "Produce handler": r"broker::handlers::produce",
    "Connections": r"broker::network",
}
PATH_PREFIX = re.compile(r"^<*(?!<)((?!milena_)\S+ as )?(milena_)?")
# Ends the division among functions that call each other.
MAX_DEPTH = 60


def by_purpose(profile: Profile, metric: str) -> dict[str, float]:
    totals = dict.fromkeys([*PURPOSES, RUNTIME], 0.0)
    pending = profile.by_function(metric)
    for _ in range(MAX_DEPTH):
        passed_on: dict[str, float] = defaultdict(float)
        for function, count in pending.items():
            purpose = purpose_of(function)
            if not purpose and (shares := profile.caller_shares(function, metric)):
                for caller, share in shares.items():
                    passed_on[caller] += share * count
            else:
                totals[purpose or RUNTIME] += count
        pending = passed_on
    totals[RUNTIME] += sum(pending.values())
    return totals


@cache
def purpose_of(function: str) -> str | None:
    path = PATH_PREFIX.sub("", function)
    return next((name for name, pattern in PURPOSES.items() if re.match(pattern, path)), None)
