#!/usr/bin/env bash
# Counts the instructions, atomic operations, allocations and system calls of requests, and fails
# if one exceeds its budget in counts/budgets.json.
#   benches/counts.sh [--help | OPTION...] [LOAD...]
#   MILENA   a release binary (default: target/release/milena)
#   TMPDIR   where the nodes keep their data, on ext4 or XFS; it is deleted afterwards
# It needs Valgrind with its headers, a compiler for C23 and lz4.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
milena=$(realpath -m "${MILENA:-$root/target/release/milena}")
export PYTHONPATH=$root/benches:$root/testing/interop:$root/testing/harness
export PYTHONDONTWRITEBYTECODE=1
ulimit -n "$(ulimit -Hn)"
exec python3 -m counts --milena "$milena" "$@"
