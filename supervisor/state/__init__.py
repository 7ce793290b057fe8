"""The state of a cluster and its collector, for `status`, `doctor`, `top`, `/metrics` and the console."""
