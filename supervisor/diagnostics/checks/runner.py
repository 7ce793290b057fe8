"""Runs a check so that its failure becomes a finding, and does not suppress the other checks."""

from collections.abc import Callable, Iterable, Iterator

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.runtime.parsing.info import PARSE_ERRORS
from pycluster.supervisor.errors import SupervisorError

CHECK_ERRORS = (SupervisorError, OSError, *PARSE_ERRORS)
"""The errors that an unreadable file or an unexpected reply causes."""


def run_check[**P](
    check: Callable[P, Iterable[Finding]], *args: P.args, **kwargs: P.kwargs
) -> Iterator[Finding]:
    """Yield the findings of a function named `check_SUBJECT`, followed by its error if it fails."""
    try:
        yield from check(*args, **kwargs)
    except CHECK_ERRORS as exc:
        subject = check.__name__.partition("check_")[2].replace("_", " ")
        remedy = Remedy("fix the cause of this error, or report it as a bug")
        yield Finding("unchecked", subject, f"cannot be checked: {type(exc).__name__}: {exc}", remedy)
