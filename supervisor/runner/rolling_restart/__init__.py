"""Rolling restarts, which move running processes to another version while clients stay served."""
