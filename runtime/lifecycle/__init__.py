"""Process lifecycle: identity, pid files, daemonizing, readiness and shutdown."""
