"""Runs the services of the Compose file, as Docker Compose itself parses it."""

import contextlib
import http.client
import json
import os
import socket
from functools import partial
from pathlib import Path

from kubelet import in_background
from load import PARTITIONS, TOPIC, Load
from machine import IMAGE, REPOSITORY, Json, Machine, Sandbox, run, until, user_directory

IMAGE_COMMAND = ["/etc/kafka/docker/run"]


def copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def forward(port: Json, address: str) -> None:
    """Publishes a container's port."""
    listener = socket.create_server((port["host_ip"], int(port["published"])))
    while True:
        client = listener.accept()[0]
        try:
            server = socket.create_connection((address, port["target"]))
        except OSError:
            client.close()
            continue
        in_background(partial(copy, client, server))
        in_background(partial(copy, server, client))


def compose(machine: Machine, tools: Path) -> None:
    file = REPOSITORY / "packaging/compose.yaml"
    os.environ["MILENA_SCHEMA_REGISTRY"] = "true"
    parsed = run(tools / "docker-compose", "--file", file, "config", "--format", "json")
    services: dict[str, Json] = json.loads(parsed)["services"]
    for name, service in services.items():
        assert service["image"] == IMAGE, f"{name} runs {service['image']}"
        assert service.get("pull_policy") == "never", f"{name} may pull its image"
    print("ok: no service pulls the image")
    nodes = {name: Sandbox(machine, name) for name in services}
    machine.publish((node.address, name) for name, node in nodes.items())
    for name, node in nodes.items():
        node.env = services[name]["environment"]
        for volume in services[name]["volumes"]:
            node.mount(user_directory(machine.scratch / volume["source"]), volume["target"])
        # A container's root is writable, and bash needs that for its here-strings.
        node.mount(user_directory(node.directory / "tmp"), "/tmp")
        for port in services[name]["ports"]:
            in_background(partial(forward, port, node.address))
        node.start(IMAGE_COMMAND)

    def is_healthy() -> bool:
        checks = ((node, services[name]["healthcheck"]["test"][1:]) for name, node in nodes.items())
        return all(node.attempt(*command)[0] == 0 for node, command in checks)

    until("the health checks", is_healthy)
    first = nodes["milena-1"]
    status, output = first.attempt("milena", "topic", "create", TOPIC, "-p", str(PARTITIONS))
    assert status == 0 and "3 replicas" in output, output
    registry = http.client.HTTPConnection("localhost", 8081)
    registry.request("GET", "/subjects")
    assert registry.getresponse().read() == b"[]", "the schema registry is not published"
    load = Load({"bootstrap.servers": "localhost:9092"}, lambda _: True)
    first.kill()
    load.until_progress()
    first.start(IMAGE_COMMAND)
    until("the health checks", is_healthy)
    print("ok: three nodes serve a client outside, also while one is down")
    load.verify()
