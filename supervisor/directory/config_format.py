"""The version of ``cluster.json``, for those who name it in their records and never read the file."""

FORMAT = 1
