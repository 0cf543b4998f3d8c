"""Measures whether requests wait for disks that they do not need. See `disk_waits.sh`."""
