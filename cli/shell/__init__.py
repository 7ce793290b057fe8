"""The command shell of `pycluster cli`: input parsing, command execution and reply formatting."""
