"""Polling loops and background threads."""

import threading

import pytest

from pycluster.runtime.polling import poll, retry_on
from pycluster.runtime.threads import in_background


def test_poll_yields_once_without_a_timeout() -> None:
    assert len(list(poll(0))) == 1


def test_retry_returns_the_first_success() -> None:
    texts = iter(["a", "b", "3"])
    assert retry_on((ValueError,), lambda: int(next(texts)), timeout_s=60) == 3


@pytest.mark.parametrize(("errors", "timeout_s"), [((ValueError,), 0), ((OSError,), 600)])
def test_retry_raises_after_timeout_or_other_error(errors: tuple[type[Exception]], timeout_s: float) -> None:
    with pytest.raises(ValueError, match="invalid literal"):
        retry_on(errors, lambda: int("a"), timeout_s)


def test_background_job_is_stopped_and_its_error_is_raised() -> None:
    def job(stop_event: threading.Event) -> None:
        stop_event.wait()
        raise OSError("stopped")

    with pytest.raises(OSError, match="stopped"), in_background(job):
        pass
