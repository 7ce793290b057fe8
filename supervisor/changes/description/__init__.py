"""The cluster's description: the ports, the backup schedule and the followed databases of all hosts."""
