"""Distinguishes a failed conversion from an exception that a signal handler raised during the conversion."""

from collections.abc import Callable


def raise_if_interrupted(error: Exception, convert: Callable[..., object], *args: object) -> None:
    """Repeat a conversion that raised ``error``, and return only if it fails in the same way.

    A signal handler can raise any class, such as Celery's ``SoftTimeLimitExceeded``. Unlike an error in the
    data, its exception does not recur.
    """

    def repeat() -> Exception | None:
        try:
            convert(*args)
        except Exception as exc:
            return exc
        return None

    second = repeat()
    if second is None:
        raise error
    if type(second) is not type(error):  # the data is invalid, and one of the two attempts was interrupted
        raise second if type(repeat()) is type(error) else error
