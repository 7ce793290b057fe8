"""Value sizes for memory tests. With a single size, every freed block fits the next value exactly."""

FACTORS = (1.75, 0.25, 1.0)


def changing_size(mean_bytes: int, phase: int) -> int:
    """Return the size of the values in a phase. Any three consecutive phases average `mean_bytes`."""
    return int(mean_bytes * FACTORS[phase % len(FACTORS)])
