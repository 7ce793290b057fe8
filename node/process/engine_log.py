"""Forwards the engine's log messages to the process's log."""

import logging

from pycluster.node._engine import has_log_lines, take_log_lines

log = logging.getLogger(__name__)


def flush_engine_log() -> None:
    """Log any pending engine messages in the current log format."""
    if has_log_lines():
        for line in take_log_lines():
            log.warning("%s", line)
