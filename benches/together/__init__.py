"""Loads that run at once, and loads on a cloud volume. `benches/together.sh` starts it."""
