"""A TCP relay on loopback, whose connections can be stalled."""

import contextlib
import socket
import struct
import threading
import time
from collections.abc import Callable

# Takes the port of a connecting client, and returns whether its connection is stalled right now.
StallRule = Callable[[int], Callable[[], bool]]


class Relay:
    """Relays from a port to another, until it is closed or the process ends."""

    def __init__(self, port: int, target: int, rule: StallRule = lambda _: lambda: False) -> None:
        self.port, self.target, self.rule = port, target, rule
        self.open()

    def open(self) -> None:
        self.listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self.accept, args=(self.listener,), daemon=True).start()

    def close(self) -> None:
        """Refuses new connections, as the port of a process that has exited does."""
        self.listener.shutdown(socket.SHUT_RDWR)

    def accept(self, listener: socket.socket) -> None:
        with listener, contextlib.suppress(OSError):
            while True:
                client, (_, source) = listener.accept()
                arguments = (client, self.target, self.rule(source))
                threading.Thread(target=serve, args=arguments, daemon=True).start()


def socket_inode(local_port: int, remote_port: int) -> int:
    """Returns the inode of a TCP socket on loopback, or 0. Reading /proc/net/tcp is much slower."""
    sock_diag, by_family, is_request, everything = 4, 20, 1, 0xFFFFFFFF
    loopback = socket.inet_aton("127.0.0.1")
    # The kernel's nlmsghdr and inet_diag_req_v2.
    request = struct.pack("=IHH8x", 72, by_family, is_request)
    request += struct.pack("=BB2xI", socket.AF_INET, socket.IPPROTO_TCP, everything)
    request += struct.pack(">HH16s16s4x", local_port, remote_port, loopback, loopback)
    request += struct.pack("=II", everything, everything)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, sock_diag) as kernel:
        kernel.send(request)
        response = kernel.recv(1024)
    kind, inode = struct.unpack_from("=4xH78xI", response)
    return int(inode) if kind == by_family else 0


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
