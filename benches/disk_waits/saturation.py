"""The row in which producers approach the speed of their disk."""

import time

from .clusters import Cluster
from .disks import prepare
from .report import Measurement
from .trial import Trial

SETTINGS = {"log.retention.check.interval.ms": 1000}
RECORD_BYTES = 16_000
# The topic retains a quarter of the disk.
PRODUCE = (
    f"bench produce --partitions 4 --producers 4 --prepared 55 --size {RECORD_BYTES} --seconds 15 "
    f"--config retention.bytes={1 << 30} --config segment.bytes={1 << 28}"
)


def saturate_disk(trial: Trial) -> None:
    """Producers write at 50 % and 80 % of the device's speed, and then without a limit."""
    speed = write_speed(trial.cluster)
    trial.sample_on_idle_cores()
    trial.note(f"The device writes {speed / 1e6:.0f} MB/s.")
    for name, share, goal_ms in (("50 %", 0.5, 100), ("80 %", 0.8, 100), ("unlimited", None, 500)):
        trial.cluster.sync_disks()
        rate = f"--rate {speed * share / RECORD_BYTES:.0f}" if share else ""
        report = trial.cluster.query(f"{PRODUCE} {rate}")
        p99_ms, max_ms = (report["latency_us"][it] / 1000 for it in ("p99", "max"))
        trial.record(Measurement(f"Produce, {name}: longest", max_ms, "ms", goal_ms), [])
        trial.note(f"{name}: {report['bytes_per_second'] / 1e6:.0f} MB/s, p99 {p99_ms:.0f} ms.")


def write_speed(cluster: Cluster) -> float:
    """Returns sustained bytes per second, which the host may keep below the throttle."""
    probe, blocks = cluster.disks[1][0].path / "probe", min(2 * cluster.options.disk_mbs, 512)
    command = ["dd", "if=/dev/zero", f"of={probe}", "bs=4M", f"count={blocks}"]
    began_at = time.monotonic()
    prepare(*cluster.throttle.wrap(command), "oflag=direct", "conv=fsync")
    seconds = time.monotonic() - began_at
    probe.unlink()
    return (blocks << 22) / seconds
