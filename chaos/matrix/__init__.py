"""``pycluster chaos --matrix``: every workload, at every kind of port, through every event.

A *cell* is one workload at one port during one event. All cells of an event run concurrently on a shared
cluster, each with its own client and keys. An explicit error is allowed during an event. A silent wrong
result, a loss, or a failure to recover afterwards is a violation.

`workloads` and `events` hold the two registries, and `runner` combines them.
"""
