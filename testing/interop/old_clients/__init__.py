"""Old releases of the Java client and librdkafka on a node without settings."""
