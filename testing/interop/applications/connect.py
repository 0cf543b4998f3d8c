"""A distributed worker of Kafka Connect with one connector."""

import json
import sys
from http.client import HTTPConnection
from pathlib import Path

from applications.recipe import add_user, follow_recipe
from applications.scenario import CACHE, java_command
from launcher import Process, free_port, until, write_properties


class Worker(Process):
    def __init__(self, directory: Path, plugin: str) -> None:
        self.port, self.plugin = free_port(), plugin
        (directory / "plugins").mkdir()
        (directory / "plugins" / plugin).symlink_to(CACHE / plugin)
        access = add_user("connect", directory)
        settings = follow_recipe("Kafka Connect") | {
            "listeners": f"http://127.0.0.1:{self.port}",
            "plugin.path": str(directory / "plugins"),
            # These only shorten a start and the recovery from a kill.
            "plugin.discovery": "service_load",
            "scheduled.rebalance.max.delay.ms": "0",
            "consumer.session.timeout.ms": "15000",
        }
        for prefix in ("", "producer.", "consumer.", "admin."):
            settings |= {prefix + key: value for key, value in access.items()}
        file = write_properties(directory / "worker.properties", settings)
        main = "org.apache.kafka.connect.cli.ConnectDistributed"
        super().__init__(java_command(directory, "connect", main, file), directory / "worker.log")

    def call(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        if self.process.poll() is not None:
            sys.exit("failed: the worker has exited")
        connection = HTTPConnection("127.0.0.1", self.port, timeout=120)
        connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
        with connection.getresponse() as response:
            return response.status, response.read()

    def create_connector(self, settings: dict[str, str]) -> None:
        until("the worker is ready", lambda: self.call("GET", "/health")[0] == 200, 300, 1)
        status, body = self.call("PUT", f"/connectors/{self.plugin}/config", settings)
        if status != 201:
            sys.exit(f"failed: the connector is rejected: {body.decode()}")
