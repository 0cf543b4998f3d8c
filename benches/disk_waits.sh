#!/usr/bin/env bash
# Measures whether requests wait for disks that they do not need, beside Apache Kafka.
#   sudo -E benches/disk_waits.sh [--help | OPTION...]
#   MILENA      the binary (default: target/release/milena)
#   KAFKA_JARS  the directory of Apache Kafka's jars; Maven fills it if it does not exist
#   TMPDIR      where the disk images go, up to 10 GB; they are deleted afterwards
# It needs loop devices, FUSE, the I/O controller of cgroup v1 or v2, and xfsprogs for XFS.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
milena=$(realpath -m "${MILENA:-$root/target/release/milena}")
jars=$(realpath -m "${KAFKA_JARS:-$root/target/interop/kafka}")
# Milena would read it as one of its settings.
unset KAFKA_JARS
export PYTHONPATH=$root/benches:$root/testing/interop:$root/testing/harness
export PYTHONDONTWRITEBYTECODE=1
ulimit -n "$(ulimit -Hn)"
exec python3 -m disk_waits --milena "$milena" --jars "$jars" "$@"
