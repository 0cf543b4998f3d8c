"""Apache Iceberg's sink writes each committed record to a table once."""

import json
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

from applications.connect import Worker
from applications.recipe import follow_recipe
from applications.records import Orders, check_each_once
from applications.scenario import Scenario, java_command
from launcher import scratch_directory


def count_rows(catalog: Path) -> int:
    with closing(sqlite3.connect(catalog, timeout=60)) as database:
        [(file,)] = database.execute("SELECT metadata_location FROM iceberg_tables")
    snapshots = json.loads(Path(file).read_text())["snapshots"]
    return int(snapshots[-1]["summary"]["total-records"]) if snapshots else 0


def run(directory: Path) -> None:
    catalog, warehouse = directory / "catalog.db", str(directory / "warehouse")
    uri = f"jdbc:sqlite:{catalog}?journal_mode=WAL"

    def use_table(action: str) -> str:
        command = java_command(directory, "iceberg", "IcebergTable", action, uri, warehouse)
        with (directory / "table.log").open("a") as log:
            return subprocess.check_output(command, text=True, stderr=log, timeout=300)

    worker = Worker(directory, "iceberg")
    use_table("create")
    settings = follow_recipe("Iceberg") | {
        "iceberg.catalog.type": "jdbc",
        "iceberg.catalog.uri": uri,
        "iceberg.catalog.warehouse": warehouse,
        "iceberg.control.commit.interval-ms": "2000",
        "iceberg.control.commit.timeout-ms": "10000",
        "iceberg.kafka.session.timeout.ms": "15000",
    }
    worker.create_connector(settings)
    orders = Orders()
    scenario = Scenario(worker, orders.write, lambda: count_rows(catalog) >= len(orders.values))
    scenario.kill_each_node()
    scenario.kill_everything()
    worker.kill()
    check_each_once("rows", range(len(orders.values)), map(int, use_table("read").split()))


if __name__ == "__main__":
    with scratch_directory() as scratch:
        run(scratch)
