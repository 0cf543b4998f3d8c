"""Runs all releases side by side. Each must read what it wrote, log nothing and exit cleanly."""

import argparse
import subprocess
import sys
import time
from pathlib import Path

from launcher import Cluster, check, launch, scratch_directory

from .releases import RELEASES, Release, install

# How long a client may need to start, to read its last records and to close.
GRACE_SECONDS = 120


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    add = parser.add_argument
    add("binary", type=lambda path: str(Path(path).resolve()))
    add("--metrics", action="store_true", help="first run `milena client metrics enable`")
    add("--seconds", type=int, default=180, help="how long the clients write")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    commands = install()
    with scratch_directory() as directory, Cluster(options.binary, directory) as cluster:
        cluster.serve_alone({})
        if options.metrics:
            cluster.run("client metrics enable")
            # So that a short run has several pushes too.
            cluster.run("client metrics set default interval.ms=10000")
        for release in commands:
            cluster.run(f"topic create {release} --partitions 1")
        logs = {it: directory / f"{it}.txt" for it in commands}
        clients = {
            it: launch([*command, cluster.address(), str(it), str(options.seconds)], logs[it])
            for it, command in commands.items()
        }
        senders = watch(cluster, list(clients.values()), options.seconds + GRACE_SECONDS)
        failed = [str(it) for it in clients if not has_passed(it, clients[it].wait(), logs[it])]
        if failed:
            sys.exit(f"failed: {', '.join(failed)}")
        expected = {str(it) for it in RELEASES if it.sends_metrics and options.metrics}
        check("only the expected releases send metrics", sorted(expected), sorted(senders))


def watch(cluster: Cluster, clients: list[subprocess.Popen[bytes]], seconds: int) -> set[str]:
    """Waits for the clients, and kills those that hang. Returns the releases that sent metrics."""
    senders: set[str] = set()
    deadline = time.monotonic() + seconds
    while any(it.poll() is None for it in clients) and time.monotonic() < deadline:
        cluster.check_alive()
        listed = cluster.query("client list")
        # A client id is RELEASE_ROLE.
        senders |= {it["client_id"].split("_")[0] for it in listed if it.get("age_ms") is not None}
        time.sleep(2)
    for client in clients:
        client.kill()
    return senders


def has_passed(release: Release, status: int, log: Path) -> bool:
    """A client prints only warnings and errors, and its summary if it has passed its checks."""
    lines = log.read_text(errors="replace").splitlines()
    if status == 0 and len(lines) == 1 and lines[0].startswith("read "):
        print(f"ok: {release}: {lines[0]}")
        return True
    print(f"FAILED {release}: exit status {status}", *lines[:6], sep="\n    ")
    return False


if __name__ == "__main__":
    main()
