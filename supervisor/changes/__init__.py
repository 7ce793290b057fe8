"""Plans, checks and commits the changes that commands make to a cluster. Start reading at `procedure`."""
