"""Fetches this host's findings from its supervisor, on behalf of another host."""

import shlex
from pathlib import Path

import trio

from pycluster.cluster.messages.findings import Finding, FindingsReply, Remedy
from pycluster.cluster.wire import from_plain
from pycluster.runtime.sockets.supervisor_request import (
    NoSupervisorError,
    RefusedError,
    UnknownOutcomeError,
    request_supervisor,
)

HEARTBEAT_TIMEOUT_S = 3.0
CHECKS_TIMEOUT_S = 4.5
"""Shorter than the requester's timeout, so that slow checks are not mistaken for an unreachable bus."""


async def query_supervisor_findings(directory: Path) -> FindingsReply:
    """Return the supervisor's findings, or a finding about the supervisor if it does not respond."""
    option = f"--dir {shlex.quote(str(directory))}"
    try:
        with trio.fail_after(CHECKS_TIMEOUT_S):
            reply = await request_supervisor(
                directory, {"t": "Findings"}, heartbeat_timeout_s=HEARTBEAT_TIMEOUT_S
            )
    except trio.TooSlowError:
        return FindingsReply(problem="its checks timed out")
    except NoSupervisorError:
        state, remedy = "not running", Remedy("start a supervisor", f"pycluster up --detach {option}")
    except UnknownOutcomeError:
        state, remedy = "suspended or hung", Remedy("follow the local advice", f"pycluster doctor {option}")
    except RefusedError as exc:
        return FindingsReply(problem=str(exc))
    else:
        return FindingsReply(
            findings=tuple(from_plain(Finding, each, "finding") for each in reply["findings"])
        )
    finding = Finding("supervisor", "supervisor", f"{state}, so crashed processes are not restarted", remedy)
    return FindingsReply(findings=(finding,), problem=f"its supervisor is {state}")
