"""Every feature at once, for hours, under faults. `run` starts it."""
