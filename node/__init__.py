"""The node process: a trio driver around the Rust engine."""
