"""Measures whether requests wait for disks that they do not need.

Exits with 0 if Milena meets every goal, 1 if it misses one, and 2 if a row has failed.
"""

import argparse
import itertools
import os
import re
import shutil
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, fields, replace
from pathlib import Path

from workloads.setup import progress

from . import background, cluster_faults, node_faults, report, saturation
from .clusters import Cluster, Kafka, Layout, Milena, Options
from .disks import FILE_SYSTEMS
from .report import Result
from .trial import Trial


@dataclass(frozen=True)
class Row:
    measure: Callable[[Trial], None]
    layout: Layout
    has_kafka: bool = True


# In this order, no row leaves work behind for the next one on the same cluster.
ROWS = {
    "pause": Row(node_faults.pause_device, Layout(1, has_faulty_device=True)),
    "frozen-disk": Row(node_faults.freeze_one_disk, Layout(1, disks_per_node=2)),
    "follower": Row(cluster_faults.freeze_follower, Layout(3, threads=8)),
    "hang": Row(cluster_faults.hang_node, Layout(3, threads=16)),
    "slow-syncs": Row(cluster_faults.slow_syncs, Layout(3, has_faulty_device=True)),
    "stderr": Row(node_faults.block_standard_error, Layout(1, logs_to_pipe=True), has_kafka=False),
    "moves": Row(background.move_replicas, Layout(3)),
    "partitions": Row(background.change_many_partitions, Layout(3)),
    "scrubber": Row(
        background.scrub, Layout(1, settings=background.SCRUB_SETTINGS), has_kafka=False
    ),
    "uploads": Row(background.upload, Layout(1, has_store=True)),
    "stalls": Row(
        saturation.saturate_disk, Layout(1, settings=saturation.SETTINGS), has_kafka=False
    ),
}
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
BROKERS: dict[str, type[Cluster]] = {"milena": Milena, "kafka": Kafka}
KAFKA_LAYOUTS = [
    Layout(1, disks_per_node=2, has_faulty_device=True, has_store=True),
    Layout(3, has_faulty_device=True),
]


def plan(broker: str, rows: list[str], threads: list[int]) -> Iterator[tuple[Layout, list[str]]]:
    """Yields the clusters to start, each with its rows.

    Kafka's rows share clusters, which stay warm. Milena's do not, as it remembers a degraded node.
    """
    if broker == "kafka":
        for layout in KAFKA_LAYOUTS:
            fitting = [it for it in rows if ROWS[it].layout.nodes == layout.nodes]
            yield layout, [it for it in fitting if ROWS[it].has_kafka]
        return
    for row in rows:
        layout = ROWS[row].layout
        for variant in [replace(layout, threads=count) for count in threads] or [layout]:
            yield variant, [row]


@contextmanager
def recording_failure(result: Result) -> Iterator[None]:
    try:
        yield
    # The launcher's `until` exits at its timeout.
    except (Exception, SystemExit) as error:
        traceback.print_exc()
        result.error = result.error or " ".join(str(error).split()) or repr(error)


def measure(options: Options, layout: Layout, results: list[Result]) -> Iterator[Result]:
    """Fills in the results on one cluster, which is replaced after a failure."""
    cluster = None
    with ExitStack() as cleanup:
        for result in results:
            progress(f"{result.row}: {result.subject}")
            began_at = time.monotonic()
            with recording_failure(result), ExitStack() as row_cleanup:
                if not cluster:
                    cluster = BROKERS[result.broker](cleanup, options, layout, result.file_system)
                    cluster.start()
                    progress("  the cluster is ready")
                cluster.wait_for_brokers()
                cluster.sync_disks()
                trial = Trial(row_cleanup, cluster, result)
                ROWS[result.row].measure(trial)
                trial.finish()
            for log in cluster.directory.glob("*.log") if cluster else []:
                name = re.sub(r"\W+", "-", f"{result.row} {result.subject}")
                shutil.copy(log, options.output / "logs" / f"{name}-{log.name}")
            if result.error or result is results[-1]:
                cluster = None
                with recording_failure(result):
                    cleanup.close()
            result.seconds = time.monotonic() - began_at
            yield result


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="disk_waits.sh",
        description=__doc__,
        epilog="rows:\n"
        + "\n".join(f"  {name:13}{it.measure.__doc__}" for name, it in ROWS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--milena", required=True, help=argparse.SUPPRESS)
    add("--jars", required=True, type=Path, help=argparse.SUPPRESS)
    add("--rows", nargs="+", choices=ROWS, default=ROWS, metavar="ROW", help="default: all")
    add("--file-systems", nargs="+", choices=FILE_SYSTEMS, default=FILE_SYSTEMS)
    add("--brokers", nargs="+", choices=BROKERS, default=BROKERS)
    add("--threads", nargs="+", type=int, default=[], help="numbers of Milena's runtime threads")
    for name, default, meaning in (
        ("--output", Path("target/disk-waits"), "the directory for results and logs"),
        ("--disk-mbs", 125, "each device's speed in MB/s"),
        ("--partitions", 10_000, "how many partitions are created and deleted"),
        ("--warm-up", 10, "the seconds of load before Kafka's first row"),
        ("--kafka-timeout", 15, "the seconds that Kafka gets to create or delete the partitions"),
    ):
        add(name, type=type(default), default=default, help=f"{meaning} (default: {default})")
    arguments = parser.parse_args()
    if min(arguments.disk_mbs, arguments.partitions, *arguments.threads) < 1:
        parser.error("--disk-mbs, --partitions and --threads must be at least 1")
    if not os.access(arguments.milena, os.X_OK):
        parser.error(f"there is no binary {arguments.milena}; set MILENA")
    if os.geteuid() != 0:
        parser.error("loop devices and cgroups need root")
    return arguments


def interrupt(*_: object) -> None:
    """Ends the run. Further signals are ignored, because they would interrupt the cleanup."""
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def main() -> int:
    arguments = parse_arguments()
    options = Options(**{it.name: getattr(arguments, it.name) for it in fields(Options)})
    for number in STOP_SIGNALS:
        signal.signal(number, interrupt)
    (options.output / "logs").mkdir(parents=True, exist_ok=True)
    if "kafka" in arguments.brokers:
        Kafka.install(options.jars, options.output)
    selected, results = [row for row in ROWS if row in arguments.rows], []
    for broker, file_system in itertools.product(arguments.brokers, arguments.file_systems):
        for layout, rows in plan(broker, selected, arguments.threads):
            planned = [Result(row, broker, file_system, layout.threads) for row in rows]
            for result in measure(options, layout, planned):
                results.append(result)
                report.save(results, options.output)
                for it in result.measurements:
                    progress("  {}: {}; goal {}; met: {}".format(it.name, *it.cells()))
    print(report.format_table(results))
    progress(f"evidence and stacks are in {options.output}/results.md and results.json")
    if any(result.error for result in results):
        return 2
    own = (it for result in results if result.broker == "milena" for it in result.measurements)
    return 0 if all(it.is_met for it in own) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
