"""The formats of the files and shared-memory pages that several processes of a host use."""
