"""``scripts/bench cached``: cached functions, compared with hand-written code and with cashews."""
