"""Packs the files of nodes as a fixture."""

import subprocess
from collections.abc import Iterable
from pathlib import Path

# They name the kernel of this machine; on any other they mean nothing.
LOCAL_FILES = ["loss-witness", "milena-tail-checkpoint"]


def pack(archive: str | Path, root: Path, members: Iterable[str], *left_out: str) -> None:
    pack_whole(archive, root, members, *LOCAL_FILES, *left_out)


def pack_whole(archive: str | Path, root: Path, members: Iterable[str], *left_out: str) -> None:
    """As `pack`, for nodes that have run with a made-up boot id."""
    # They are mostly zeros, which tar skips only in a file that has holes.
    for file in [*root.glob("**/sync-journal*"), *root.glob("**/write-buffer")]:
        subprocess.check_call(["fallocate", "--dig-holes", file])
    options = ["--create", "--gzip", "--sparse", "--hole-detection=raw", "--sort=name"]
    options += ["--owner=0", "--group=0", *(f"--exclude={it}" for it in left_out)]
    subprocess.check_call(["tar", *options, "-f", archive, "-C", root, *members])
