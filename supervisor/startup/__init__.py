"""The first phase of `up`: create a cluster, join one, reconfigure a running one, or resume a stopped one."""
