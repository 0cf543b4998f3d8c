"""Real applications and Prometheus against a cluster whose nodes are killed."""
