"""A network device that delays packets, so that TCP's windows see a real round trip.

Packets for FAR come back with their addresses swapped, which keeps the checksums valid. So a
connection to FAR reaches a listener on NEAR. Run it only in a network namespace of its own.
"""

import collections
import fcntl
import os
import select
import socket
import struct
import subprocess
import threading
import time

NEAR, FAR = "192.0.2.1", "192.0.2.2"
ROUND_TRIP_SECONDS = 0.08
DEVICE = "far0"
# Large packets keep the CPU time of this relay low.
MTU = 65000
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


def relay() -> None:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    for command in (
        f"link set {DEVICE} mtu {MTU} txqueuelen 10000 up",
        f"address add {NEAR} peer {FAR} dev {DEVICE}",
    ):
        subprocess.run(["ip", *command.split()], check=True)
    packets: collections.deque[tuple[float, bytes]] = collections.deque()
    while True:
        now = time.monotonic()
        while packets and packets[0][0] <= now:
            packet = memoryview(packets.popleft()[1])
            os.writev(device, [packet[:12], packet[16:20], packet[12:16], packet[20:]])
        if select.select([device], [], [], packets[0][0] - now if packets else None)[0]:
            received = os.read(device, MTU)
            if received[0] >> 4 == 4:
                packets.append((time.monotonic() + ROUND_TRIP_SECONDS / 2, received))


def measure_streams(count: int, seconds: float) -> float:
    """Returns the MB/s of plain TCP streams after their slow start."""
    received = [0] * count
    stopping = threading.Event()

    def send(stream: socket.socket) -> None:
        chunk = bytes(1 << 20)
        with stream:
            while not stopping.is_set():
                stream.sendall(chunk)

    def receive(index: int, stream: socket.socket) -> None:
        buffer = bytearray(1 << 20)
        with stream:
            while size := stream.recv_into(buffer):
                received[index] += size

    threads = []
    with socket.create_server((NEAR, 0)) as listener:
        for index in range(count):
            client = socket.create_connection((FAR, listener.getsockname()[1]), 30)
            threads.append(threading.Thread(target=receive, args=(index, client)))
            threads.append(threading.Thread(target=send, args=(listener.accept()[0],)))
    for thread in threads:
        thread.start()
    time.sleep(15 * ROUND_TRIP_SECONDS)
    first, start = sum(received), time.monotonic()
    time.sleep(seconds)
    rate = (sum(received) - first) / (time.monotonic() - start) / 1e6
    stopping.set()
    for thread in threads:
        thread.join()
    return rate


if __name__ == "__main__":
    relay()
