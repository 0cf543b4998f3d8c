"""Starts a temporary Milena cluster for tests, and injects faults into it."""

from __future__ import annotations

import json
import os
import selectors
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from importlib import metadata
from pathlib import Path
from typing import IO, Any, Literal
from urllib.parse import urlsplit

__all__ = ["Cluster", "Fault", "MilenaError", "find_binary", "start"]

_TIMEOUT_SECONDS = 60.0


class MilenaError(RuntimeError):
    """The cluster did not start, or rejected a call. The message gives the reason."""


class Cluster:
    """A running cluster. It stops with `stop()`, its `with` block or this process."""

    def __init__(
        self, process: subprocess.Popen[bytes], errors: IO[bytes], ready: Mapping[str, Any]
    ) -> None:
        self._process = process
        self._errors = errors
        self.bootstrap_servers: str = ready["bootstrap_servers"]
        self.schema_registry_url: str = ready["schema_registry_url"]
        self.console_url: str = ready["console_url"]
        self.control_url: str = ready["control_url"]
        self.directory = Path(ready["directory"])
        #: The security settings of a client, by librdkafka's names. Empty for PLAINTEXT.
        self.client_properties: dict[str, str] = ready.get("client_properties", {})
        #: With `advertise`, `bootstrap_servers` and the URLs for other containers.
        self.advertised: dict[str, str] | None = ready.get("advertised")

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Stop all nodes, delete temporary data, and copy their warnings to standard error.

        Further calls do nothing.
        """
        _stop(self._process)
        if not self._errors.closed:
            sys.stderr.write(_read_and_close(self._errors))

    def kill(self, node: int) -> None:
        """Kill a node with SIGKILL. Node ids start at 1."""
        self._call("POST", f"/nodes/{node}/kill")

    def restart(self, node: int) -> None:
        """Start a node again on the same ports, after killing it if it runs."""
        self._call("POST", f"/nodes/{node}/restart")

    def freeze(self, node: int) -> None:
        """Suspend a node. Its connections stay open."""
        self._call("POST", f"/nodes/{node}/freeze")

    def resume(self, node: int) -> None:
        """Let a frozen node continue."""
        self._call("POST", f"/nodes/{node}/resume")

    def add_fault(
        self,
        action: Literal["error", "delay", "disconnect", "drop-response"],
        *,
        api: str,
        **rule: str | int,
    ) -> Fault:
        """Apply an action to the requests of an API, such as "Produce".

        "error" needs `error`, the name of an error code, and "delay" needs `delay_ms`. `topic`,
        `partition`, `group`, `client_id`, `node` and `count` limit the rule. Raises MilenaError if
        the rule is invalid.
        """
        added = self._call("POST", "/faults", {"action": action, "api": api, **rule})
        return Fault(self, added["id"])

    def clear_faults(self) -> None:
        """Remove all fault rules, and release the requests that they delay."""
        self._call("DELETE", "/faults")

    def _call(self, method: str, path: str, body: object = None) -> Any:
        if self._process.poll() is not None:
            raise MilenaError("the cluster has stopped")
        # Unlike urllib, this ignores the proxy variables.
        address = urlsplit(self.control_url).netloc
        with closing(HTTPConnection(address, timeout=_TIMEOUT_SECONDS)) as connection:
            text = None if body is None else json.dumps(body)
            connection.request(method, path, text, {"Content-Type": "application/json"})
            response = connection.getresponse()
            result = json.loads(response.read() or "{}")
        if response.status >= 400:
            raise MilenaError(result.get("message", response.reason))
        return result


class Fault:
    """A fault rule in a cluster."""

    def __init__(self, cluster: Cluster, rule_id: int) -> None:
        self._cluster = cluster
        self._path = f"/faults/{rule_id}"

    def hits(self) -> int:
        """Return the number of requests to which the rule has been applied."""
        return int(self._cluster._call("GET", self._path)["hits"])

    def remove(self) -> None:
        """Remove the rule."""
        self._cluster._call("DELETE", self._path)


def start(
    *,
    nodes: int | None = None,
    topics: str | Iterable[str] = (),
    apply: str | os.PathLike[str] | None = None,
    settings: Mapping[str, str | int | bool] | None = None,
    data: str | os.PathLike[str] | None = None,
    port: int | None = None,
    registry_port: int | None = None,
    security_protocol: Literal["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"] | None = None,
    advertise: str | None = None,
    bind: str | None = None,
    timeout: float = _TIMEOUT_SECONDS,
) -> Cluster:
    """Run `milena dev`, and return once the cluster is ready.

    Each topic is "NAME" or "NAME:PARTITIONS". `apply` is a file of `milena apply`, `settings` are
    broker settings, and `data` is a directory that is kept. `nodes` defaults to 1, or to as many as
    `data` has. `port`, `registry_port`, `security_protocol`, `advertise` and `bind` are the options
    of `milena dev` with those names. Raises MilenaError if the start fails or takes longer than
    `timeout` seconds.
    """
    command = [find_binary(), "dev", "--json"]
    single = {
        "nodes": nodes,
        "port": port,
        "registry-port": registry_port,
        "security-protocol": security_protocol,
        "advertise": advertise,
        "bind": bind,
    }
    command += [f"--{name}={value}" for name, value in single.items() if value is not None]
    command += [f"--topic={topic}" for topic in ([topics] if isinstance(topics, str) else topics)]
    for key, value in (settings or {}).items():
        command.append(f"--set={key}={value if isinstance(value, str) else json.dumps(value)}")
    for option, path in (("apply", apply), ("data", data)):
        if path is not None:
            command.append(f"--{option}={os.fspath(path)}")
    with ExitStack() as on_failure:
        errors = on_failure.enter_context(tempfile.TemporaryFile())
        pipe = subprocess.PIPE
        # In a session of its own, Ctrl-C in a debugger does not stop it.
        process = subprocess.Popen(
            command, stdin=pipe, stdout=pipe, stderr=errors, start_new_session=True
        )
        try:
            line = _read_line(process, timeout)
            if line:
                cluster = Cluster(process, errors, json.loads(line))
                on_failure.pop_all()
                return cluster
        except BaseException:
            _stop(process)
            raise
        _stop(process)
        outcome = f"was not ready within {timeout} s" if line is None else "failed"
        raise MilenaError(f"milena dev {outcome}\n{_read_and_close(errors)}".strip())


def find_binary() -> str:
    """Return the path in the variable MILENA_BIN, or else that of this package's binary."""
    if override := os.environ.get("MILENA_BIN"):
        return override
    # `pip install --target` puts it here, but records another place.
    candidates = [Path(__file__).parent.parent / "bin" / "milena"]
    with suppress(metadata.PackageNotFoundError):
        files = metadata.files("milena-dev") or []
        candidates += [Path(str(file.locate())) for file in files if file.name == "milena"]
    for path in candidates:
        if path.is_file():
            return str(path.resolve())
    raise MilenaError("the binary is missing: install the wheel again, or set MILENA_BIN")


def _read_line(process: subprocess.Popen[bytes], timeout: float) -> bytes | None:
    assert process.stdout is not None
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        return process.stdout.readline() if selector.select(timeout) else None


def _read_and_close(file: IO[bytes]) -> str:
    with file:
        file.seek(0)
        return file.read().decode(errors="replace")


def _stop(process: subprocess.Popen[bytes]) -> None:
    with process:
        # Closing its input is not enough, because a forked child may hold the pipe too.
        process.terminate()
        try:
            process.wait(_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
