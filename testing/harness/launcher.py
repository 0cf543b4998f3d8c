"""Starts servers on loopback for the Python tests and benchmarks."""

import contextlib
import os
import socket
import subprocess
from collections.abc import Iterable
from pathlib import Path

# Below the ephemeral range, so that a port is still free when its server restarts.
UNTRIED_PORTS = iter(range(20000 + os.getpid() * 1009 % 9000, 32000))


def free_port() -> int:
    """Returns a port that is free now, and that no earlier call has returned."""
    for port in UNTRIED_PORTS:
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise RuntimeError("there is no free port")


def serve_command(binary: str, settings: Iterable[str], join: str | None = None) -> list[str]:
    """Returns the command line of a node with these `key=value` settings."""
    command = [binary, "serve", *(f"--set={setting}" for setting in settings)]
    return [*command, "--join", join] if join else command


def launch(command: list[str], log: Path) -> subprocess.Popen[bytes]:
    """Starts a server that appends its output to `log`.

    The server is killed when the calling thread ends, also if a client library crashes it.
    """
    with log.open("ab") as output:
        guarded = ["setpriv", "--pdeathsig", "KILL", *command]
        return subprocess.Popen(guarded, stdout=output, stderr=output)
