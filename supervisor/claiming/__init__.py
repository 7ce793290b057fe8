"""What `up` does with a directory: it founds a cluster, joins one, changes one that is up, or resumes it."""
