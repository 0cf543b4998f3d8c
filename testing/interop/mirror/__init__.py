"""Mirroring from real Apache Kafka clusters. `run` starts the suites."""
