"""Runs a Java application through the kills that every suite has."""

import os
import socket
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from applications.cluster import BROKERS, CONTROLLERS, NODES, recover
from launcher import Process, until

CACHE = Path(os.environ["APPLICATIONS_CACHE"])


def java_command(directory: Path, jars: str, *arguments: str) -> list[str]:
    """Returns a command that uses little CPU time, and resolves names without DNS."""
    (directory / "hosts").write_text(f"127.0.0.1 localhost {socket.gethostname()}\n")
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xms256m", "-Xmx1g"]
    options += [f"-Djdk.net.hosts.file={directory}/hosts", f"-Djava.io.tmpdir={directory}"]
    return ["java", *options, "-cp", f"{CACHE}/classes:{CACHE}/{jars}/*", *arguments]


@dataclass
class Scenario:
    application: Process
    write_input: Callable[[], None]
    is_caught_up: Callable[[], bool]

    def catch_up(self, when: str) -> None:
        """Adds input, and waits until the output has all of it."""

        def is_done() -> bool:
            if (status := self.application.process.poll()) is not None:
                sys.exit(f"failed: the application has exited with status {status}")
            return self.is_caught_up()

        self.write_input()
        until(f"the application catches up {when}", is_done, 300, 0.3)
        print(f"ok: the application catches up {when}")

    def kill_each_node(self) -> None:
        """Kills each broker together with a controller, right after new input."""
        self.catch_up("after its start")
        for broker, controller in zip(BROKERS, CONTROLLERS, strict=True):
            self.write_input()
            for node in {broker, controller}:
                node.kill()
            self.catch_up(f"without broker {broker.id} and controller {controller.id}")
            recover([broker, controller])

    def kill_everything(self) -> None:
        self.write_input()
        self.application.kill()
        for node in NODES:
            node.kill()
        recover(NODES)
        self.application.start()
        self.catch_up("after it was killed with all nodes")
        # Any duplicates precede the output of this input.
        self.catch_up("at the end")
