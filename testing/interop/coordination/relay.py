"""A TCP relay on loopback, whose connections can be stalled."""

import contextlib
import socket
import threading
import time
from collections.abc import Callable

# Takes the port of a connecting client, and returns whether its connection is stalled right now.
StallRule = Callable[[int], Callable[[], bool]]


def start_relay(port: int, target: int, rule: StallRule = lambda _: lambda: False) -> None:
    """Relays from a port to another, until the process ends."""
    listener = socket.create_server(("127.0.0.1", port))

    def accept() -> None:
        while True:
            client, (_, source) = listener.accept()
            threading.Thread(target=serve, args=(client, target, rule(source)), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()


def serve(client: socket.socket, target: int, is_stalled: Callable[[], bool]) -> None:
    with (
        client,
        contextlib.suppress(OSError),
        socket.create_connection(("127.0.0.1", target)) as server,
    ):
        back = threading.Thread(target=pump, args=(server, client, is_stalled), daemon=True)
        back.start()
        pump(client, server, is_stalled)
        back.join()


def pump(source: socket.socket, sink: socket.socket, is_stalled: Callable[[], bool]) -> None:
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            chunk = source.recv(1 << 16)
            while is_stalled():
                time.sleep(0.05)
            if not chunk:
                break
            sink.sendall(chunk)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)
