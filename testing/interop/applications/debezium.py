"""Debezium captures each change of a PostgreSQL table once, and in order."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

from applications.connect import Worker
from applications.recipe import follow_recipe
from applications.records import Output, check_each_once
from applications.scenario import Scenario
from launcher import Process, check, free_port, scratch_directory, until

# PostgreSQL does not run as root.
UNPRIVILEGED = [
    "setpriv",
    "--reuid=nobody",
    "--regid=nogroup",
    "--clear-groups",
    "--pdeathsig=KILL",
]


class Database(Process):
    """A server of its own, with the table `orders` and a list of the changes to it."""

    def __init__(self, directory: Path) -> None:
        installed = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
        if not installed:
            sys.exit("failed: PostgreSQL is missing; install Debian's package postgresql")
        self.programs, self.port = installed[-1].parent, str(free_port())
        data = directory / "database"
        data.mkdir()
        directory.chmod(0o711)
        shutil.chown(data, "nobody")
        create = [f"{self.programs}/initdb", "--no-sync", "-Atrust", "-Upostgres", str(data)]
        subprocess.run([*UNPRIVILEGED, *create], check=True, stdout=subprocess.DEVNULL, cwd=data)
        self.address = ["-h", "127.0.0.1", "-p", self.port]
        serve = [f"{self.programs}/postgres", f"-D{data}", f"-k{data}", "--wal_level=logical"]
        super().__init__([*UNPRIVILEGED, *serve, *self.address], directory / "database.log")
        probe = [f"{self.programs}/pg_isready", "-qUpostgres", *self.address]
        until("PostgreSQL is ready", lambda: subprocess.call(probe) == 0)
        self.query("CREATE TABLE orders (id serial PRIMARY KEY, version int)")
        self.query("ALTER TABLE orders REPLICA IDENTITY FULL")
        self.changes: list[tuple[str, int, int]] = []
        self.change("r", "INSERT INTO orders (version) SELECT 0 FROM generate_series(1, 100)")

    def query(self, statement: str) -> list[tuple[int, int]]:
        command = [f"{self.programs}/psql", *self.address, "-Upostgres", "-XqAt", "-c", statement]
        rows = (line.split("|") for line in subprocess.check_output(command, text=True).split())
        return [(int(key), int(version)) for key, version in rows]

    def change(self, operation: str, statement: str) -> None:
        self.changes += [(operation, *row) for row in self.query(f"{statement} RETURNING *")]

    def write(self) -> None:
        self.change("c", "INSERT INTO orders (version) SELECT 0 FROM generate_series(1, 30)")
        self.change("u", "UPDATE orders SET version = version + 1 WHERE id % 3 = 0")
        self.change("d", "DELETE FROM orders WHERE id % 7 = 0")


def parse_change(text: str) -> tuple[str, int, int]:
    event = json.loads(text)
    row = event["after"] or event["before"]
    return event["op"], row["id"], row["version"]


def run(directory: Path) -> None:
    database, worker = Database(directory), Worker(directory, "debezium")
    access = {"hostname": "127.0.0.1", "port": database.port}
    access |= {"user": "postgres", "dbname": "postgres"}
    settings = {f"database.{key}": value for key, value in access.items()}
    settings["openlineage.integration.enabled"] = "false"
    worker.create_connector(follow_recipe("Debezium") | settings)
    output = Output("shop.public.orders")

    def is_caught_up() -> bool:
        return set(database.changes) <= set(map(parse_change, output.read()))

    until("the snapshot is complete", is_caught_up)
    scenario = Scenario(worker, database.write, is_caught_up)
    scenario.kill_each_node()
    scenario.kill_everything()
    worker.kill()
    database.stop()
    events = [parse_change(text) for text in output.read()]
    check_each_once("changes", database.changes, events)
    expected, actual = (sorted(it, key=lambda event: event[1]) for it in (database.changes, events))
    check("the changes of each row are in order", expected, actual)


if __name__ == "__main__":
    with scratch_directory() as scratch:
        run(scratch)
