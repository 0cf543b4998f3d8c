"""Compares a single node whose ZooKeeper listener is off with one whose listener has no clients."""

import re
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator

from ensemble import argument_parser
from launcher import Cluster, scratch_directory, until


def measure(binary: str, has_listener: bool, seconds: int) -> Iterator[tuple[str, float]]:
    with scratch_directory() as directory, Cluster(binary, directory) as cluster:
        settings = {"milena.zookeeper.listeners": "127.0.0.1:0"} if has_listener else {}
        node = cluster.serve(1, settings)
        started = until("it starts", lambda: re.search(r"took_ms=(\d+)", node.log.read_text()))
        yield "start ms", float(started[1])
        time.sleep(1)
        yield "idle anonymous KiB", node.anonymous_bytes() / 1024
        before = node.cpu_seconds()
        cluster.run(f"bench produce --prepared=1 --seconds={seconds}")
        used = node.cpu_seconds() - before
        report = cluster.run("topic describe milena-bench")
        requests = int(report.split("offsets")[1].split()[0].replace(",", ""))
        yield "produce requests per second", requests / seconds
        yield "CPU µs per produce request", used / requests * 1e6


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=int, default=1, help="of producing, in each round")
    arguments = parser.parse_args()
    samples = defaultdict(list)
    for state in ["off", "on"] * arguments.rounds:
        for name, value in measure(arguments.binary, state == "on", arguments.seconds):
            samples[name, state].append(value)
    for (name, state), values in sorted(samples.items()):
        median = statistics.median(values)
        print(f"{name}, {state}: {median:.1f} ({min(values):.1f} to {max(values):.1f})")


if __name__ == "__main__":
    main()
