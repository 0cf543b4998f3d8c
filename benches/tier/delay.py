"""Relays HTTP between two loopback ports, and delays each request as a distant store would.

Usage: delay.py PORT STORE_PORT MILLISECONDS
"""

import contextlib
import os
import socket
import sys
import threading
import time

METHODS = (b"GET ", b"PUT ", b"POST ", b"HEAD ", b"DELETE ")
CHUNK_BYTES = 1 << 20


def relay_requests(client: socket.socket, store: socket.socket, delay: float) -> None:
    # A request follows the previous response, so it starts a chunk.
    with contextlib.suppress(OSError):
        while chunk := client.recv(1 << 16):
            if chunk.startswith(METHODS):
                time.sleep(delay)
            store.sendall(chunk)
    with contextlib.suppress(OSError):
        store.shutdown(socket.SHUT_RDWR)


def relay_responses(store: socket.socket, client: socket.socket) -> None:
    # With splice, the relay takes little of the CPU time that the broker needs.
    output, intake = os.pipe()
    with contextlib.suppress(OSError):
        while left := os.splice(store.fileno(), intake, CHUNK_BYTES):
            while left:
                left -= os.splice(output, client.fileno(), left)
    os.close(output)
    os.close(intake)


def serve(client: socket.socket, store_port: int, delay: float) -> None:
    with client, socket.create_connection(("127.0.0.1", store_port)) as store:
        for end in (client, store):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threading.Thread(target=relay_requests, args=(client, store, delay)).start()
        relay_responses(store, client)


def main() -> None:
    port, store_port, milliseconds = map(int, sys.argv[1:])
    with socket.create_server(("127.0.0.1", port), backlog=1024) as listener:
        while True:
            client, _ = listener.accept()
            threading.Thread(target=serve, args=(client, store_port, milliseconds / 1e3)).start()


if __name__ == "__main__":
    main()
