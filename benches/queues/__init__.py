"""The measurements of benches/queues.sh."""
