"""Counts the work of requests under Callgrind. `benches/counts.sh` starts it."""
