"""The per-host bus process, which drives the I/O-free cluster logic with a real clock, disk and sockets."""
