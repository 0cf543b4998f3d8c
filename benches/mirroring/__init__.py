"""The measurements of benches/mirroring.sh."""
