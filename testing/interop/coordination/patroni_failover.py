"""Patroni elects a PostgreSQL primary, and promotes the replica when the primary's host dies."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import psutil
import psycopg2

from ensemble import Ensemble, check, free_port, until

# PostgreSQL does not run as root, and its own user may be unable to read this Python. In a user
# namespace, root only has that user's id.
AS_POSTGRES = ["unshare", "--map-user=postgres", "--map-group=postgres"] * (os.geteuid() == 0)


class Member:
    def __init__(self, name: str, directory: Path, servers: str) -> None:
        self.port = free_port()
        api, address = f"127.0.0.1:{free_port()}", f"127.0.0.1:{self.port}"
        config = {
            "scope": "interop",
            "name": name,
            "zookeeper": {"hosts": servers.split(",")},
            "restapi": {"listen": api, "connect_address": api},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 8},
                "initdb": ["no-sync"],
            },
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": str(directory / name),
                "bin_dir": str(max(Path("/usr/lib/postgresql").glob("*/bin"))),
                "pgpass": str(directory / f"{name}.pgpass"),
                "parameters": {"unix_socket_directories": str(directory), "fsync": "off"},
                "pg_hba": [
                    f"host {kind} all 127.0.0.1/32 trust" for kind in ("all", "replication")
                ],
                "authentication": {
                    role: {"username": "postgres"} for role in ("superuser", "replication")
                },
            },
        }
        file = directory / f"{name}.yml"
        file.write_text(json.dumps(config))
        self.pid_file = directory / name / "postmaster.pid"
        with file.with_suffix(".log").open("w") as log:
            command = [*AS_POSTGRES, sys.executable, "-m", "patroni", str(file)]
            self.process = subprocess.Popen(command, cwd=directory, stdout=log, stderr=log)

    def query(self, statement: str) -> Any:
        """Returns the first value of the result, or None if the statement fails."""
        try:
            connection = psycopg2.connect(host="127.0.0.1", port=self.port, user="postgres")
            with contextlib.closing(connection), connection, connection.cursor() as cursor:
                cursor.execute(statement)
                return cursor.fetchone()[0]
        except psycopg2.Error:
            return None

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        with contextlib.suppress(FileNotFoundError, psutil.NoSuchProcess):
            postmaster = psutil.Process(int(self.pid_file.read_text().split()[0]))
            self.pid_file.unlink()
            postmaster.send_signal(signal.SIGQUIT)


def run(ensemble: Ensemble) -> None:
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as name,
        contextlib.ExitStack() as stack,
    ):
        first = Member("first", Path(name), ensemble.addresses)
        stack.callback(first.kill)
        until("the primary runs", lambda: first.query("create table t as select 7 n; select 1"))
        second = Member("second", Path(name), ensemble.addresses)
        stack.callback(second.kill)
        until("the replica has the row", lambda: second.query("select n from t"))
        check("the second member is a replica", True, second.query("select pg_is_in_recovery()"))
        first.kill()
        killed_at = time.monotonic()
        until(
            "the replica accepts writes",
            lambda: second.query("insert into t values (8) returning n"),
        )
        outcome = (
            f"the replica is promoted after {time.monotonic() - killed_at:.0f} s, with all rows"
        )
        check(outcome, 15, second.query("select sum(n) from t"))
