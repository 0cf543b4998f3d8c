"""Queues over HTTP beside NATS JetStream's pull consumer.

Both servers keep one replica in files, and sync neither records nor acknowledgements before they
respond. Each worker has its own connection, and waits until its acknowledgements are confirmed.
Over HTTP they go with the next receive, so a round is one call. In NATS it is two round trips.
"""

import socket
import subprocess
from argparse import Namespace
from contextlib import ExitStack, nullcontext

from together.purposes import profiling

from launcher import Process, free_port, until

from .rig import JavaLoad, milena, new_group, pull

# Workers, and records per call.
SHAPES = [(1, 1), (16, 1), (4, 100)]


def measure_http(options: Namespace, load: JavaLoad) -> None:
    with milena(options.binary) as cluster, ExitStack() as stack:
        directory, port = cluster.directory, free_port()
        serve = ["nats-server", "-a", "127.0.0.1", "-p", str(port), "-js", "-sd", str(directory)]
        nats, nats_url = Process(serve, directory / "nats.log"), f"nats://127.0.0.1:{port}"
        stack.callback(nats.kill)
        until("NATS listens", lambda: socket.create_connection(("127.0.0.1", port))).close()
        pull(url=nats_url, fill=True, records=options.records)
        load.fill(cluster, "jobs", records=options.records)
        version = subprocess.check_output(["nats-server", "-v"], text=True).split()[-1]
        url = f"{cluster.url()}/v3/clusters/{cluster.query('cluster info')['cluster_id']}"
        servers = {"Milena": (cluster.nodes[1], url), f"NATS {version}": (nats, nats_url)}
        for workers, batch in SHAPES:
            shape = {"workers": workers, "batch": batch, "duration": f"{options.seconds}s"}
            shape |= {"group": new_group(cluster), "records": options.records}
            for name, (server, url) in servers.items():
                before = server.cpu_seconds()
                is_profiled = options.profile and server is not nats
                with profiling([server.process.pid], print) if is_profiled else nullcontext():
                    count, seconds, median, p99 = pull(url=url, **shape)
                print(
                    f"http, {workers} workers, {batch} per call, {name}: "
                    f"{count / seconds:,.0f} records/s, "
                    f"{(server.cpu_seconds() - before) / count * 1e6:.1f} µs of CPU per record; "
                    f"ms to receive and acknowledge: p50 {median:.2f}, p99 {p99:.2f}"
                )
