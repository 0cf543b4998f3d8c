"""Runs the integration tests of Apache Kafka against a binary."""
