"""The memory that `value-compression` saves, and the CPU time that it costs."""
