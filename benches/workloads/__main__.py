"""Measures rows on running brokers, and prints each as soon as it is known."""

import argparse
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

from . import counted, idle, late_reads, one_node, replicated
from .setup import Cluster, Setup
from .table import Table

ROWS: dict[str, Callable[[Setup, str], None]] = {
    "A-time": replicated.measure,
    "A-counts": counted.measure,
    "E-counts": counted.measure,
    "E-16": one_node.measure_requests,
    "E-1": one_node.measure_requests,
    "F": one_node.measure_requests,
    "B-12": one_node.measure_requests,
    "B-lz4": one_node.measure_requests,
    "B-1000": one_node.measure_requests,
    "D": one_node.measure_large_batches,
    "C-reads": late_reads.measure_reads,
    "C-catch-up": late_reads.measure_catch_up,
    "G": idle.measure,
}


def select_rows(names: str) -> list[str]:
    """Expands a list such as `A,B-lz4`."""
    wanted = set(names.split(","))
    if unknown := wanted - set(ROWS) - {row[0] for row in ROWS}:
        raise argparse.ArgumentTypeError(f"there is no row {min(unknown)}; use {', '.join(ROWS)}")
    return [row for row in ROWS if wanted & {row, row[0]}]


def measure(options: argparse.Namespace, table: Table) -> int:
    setup = Setup(options.milena, options.jars, options.data, options.cluster, options.floor, table)
    status = 0
    for row in options.rows:
        try:
            ROWS[row](setup, row)
        except Exception:
            traceback.print_exc()
            table.fail(row)
            status = 1
        finally:
            setup.stop_programs()
        print(table.markdown(row), flush=True)
    return status


def main() -> int:
    parser = argparse.ArgumentParser(prog="workloads", description=__doc__)
    parser.add_argument("action", choices=["list", "measure", "print"])
    parser.add_argument("--rows", type=select_rows, default=list(ROWS))
    parser.add_argument("--results", type=Path, required=True, help="a JSON file to add to")
    parser.add_argument("--milena", help="the binary")
    parser.add_argument("--jars", help="the directory of Apache Kafka's jars")
    parser.add_argument("--data", type=Path, help="a directory for temporary files")
    parser.add_argument("--floor", action="store_true", help="measure the floors too")
    parser.add_argument(
        "--cluster", type=Cluster.parse, action="append", default=[], metavar="NAME,ADDRESS,PID..."
    )
    options = parser.parse_args()
    table = Table(options.results)
    if options.action == "measure":
        return measure(options, table)
    print("\n".join(options.rows) if options.action == "list" else table.markdown())
    return 0


if __name__ == "__main__":
    sys.exit(main())
