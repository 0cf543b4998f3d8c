"""Prints the produce p99 of a new, large topic on three nodes, with and without an idle period."""

import argparse
import json
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "testing/harness"))
from launcher import Cluster, Process, scratch_directory, until

NODES = 3
# The seconds without writes before each run.
IDLE_SECONDS = (0, 0, 15, 0, 15)


def measure(cluster: Cluster, partitions: int) -> None:
    def has_logs() -> bool:
        return len(list(cluster.directory.glob("*/large-*"))) == NODES * partitions

    # Only the large topic becomes idle, not the nodes.
    cluster.run(f"topic create other -p 6 -r {NODES}")
    trickle = cluster.command("bench produce --topic other --rate=200 --linger=0 --seconds=600")
    writer = Process(trickle, cluster.directory / "writer.log")
    cluster.run(f"topic create large -p {partitions} -r {NODES} --timeout 120")
    until("all logs exist", has_logs, 120, 0.25)
    # As in the published run, the periodic sync of the new logs comes first.
    time.sleep(2)
    records = (json.dumps({"partition": it, "payload": "x" * 500}) for it in range(partitions))
    cluster.run("topic produce large --input json --timeout 120", "\n".join(records))
    for seconds in IDLE_SECONDS:
        time.sleep(seconds)
        report = cluster.query("bench produce --topic large --rate=5000 --size=1024 --seconds=3")
        p99 = report["latency_us"]["p99"] / 1000
        print(f"Produce p99 after {seconds} s without writes: {p99:.0f} ms")
    assert writer.process.poll() is None, "the writer of the other topic has exited"
    writer.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="a release build of milena")
    parser.add_argument("--partitions", type=int, default=10_000)
    arguments = parser.parse_args()
    with scratch_directory() as directory, Cluster(arguments.binary, directory, NODES) as cluster:
        for node in cluster.ids:
            cluster.serve(node, {"min.insync.replicas": 2}, joins=True)
        cluster.wait_until_healthy()
        measure(cluster, arguments.partitions)


if __name__ == "__main__":
    main()
