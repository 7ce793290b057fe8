import copy
import pickle

import pytest

from pycluster import client
from pycluster.client import errors
from pycluster.client.address import Address
from pycluster.client.errors import error_from_reply
from pycluster.client.patterns import errors as pattern_errors

NODE = Address("10.0.0.1", 7000)


@pytest.mark.parametrize(
    ("message", "kind"),
    [
        ("WRONGTYPE Operation against a key", errors.WrongTypeError),
        ("OOM command not allowed", errors.OutOfMemoryError),
        ("CROSSSLOT Keys in request", errors.CrossSlotError),
        ("NOAUTH Authentication required.", errors.AuthenticationError),
        ("WRONGPASS invalid", errors.AuthenticationError),
        ("NOPERM this user", errors.NoPermissionError),
        ("NOSCRIPT No matching script", errors.NoScriptError),
        ("CLUSTERDOWN The cluster is down", errors.ClusterDownError),
        ("LOADING server is loading", errors.LoadingError),
        ("TRYAGAIN Multiple keys", errors.TryAgainError),
        ("MASTERDOWN Link", errors.MasterDownError),
        ("READONLY You can't write", errors.ReadOnlyError),
        ("ERR unknown", errors.ResponseError),
        ("", errors.ResponseError),
    ],
)
def test_error_prefix_determines_the_exception_class(message: str, kind: type[Exception]) -> None:
    error = error_from_reply(message)
    assert type(error) is kind
    assert (error.message, error.code) == (message, message.partition(" ")[0])


def test_every_exception_is_exported() -> None:
    classes = [errors.ClusterError]
    for base in classes:
        classes += [one for one in base.__subclasses__() if one.__module__.startswith("pycluster.client.")]
    assert pattern_errors.RateLimitedError in classes
    assert {one.__name__ for one in classes} - set(client.__all__) == set()
    assert all(getattr(client, one.__name__) is one for one in classes)


def test_redirect_carries_its_slot_and_target_address() -> None:
    error = error_from_reply("MOVED 3999 127.0.0.1:6381")
    assert isinstance(error, errors.MovedError)
    assert (error.slot, error.address(NODE)) == (3999, ("127.0.0.1", 6381))


def test_redirect_without_a_host_uses_the_host_that_replied() -> None:
    error = error_from_reply("ASK 3999 :6381")
    assert isinstance(error, errors.AskError)
    assert error.address(NODE) == ("10.0.0.1", 6381)


@pytest.mark.parametrize("message", ["MOVED", "MOVED 3999", "MOVED x 127.0.0.1:1", "ASK 1 a:1 more"])
def test_malformed_redirect_is_a_plain_response_error(message: str) -> None:
    assert type(error_from_reply(message)) is errors.ResponseError


def test_deadline_error_is_a_timeout_error() -> None:
    error = errors.DeadlineExceededError("the reply", NODE, maybe_executed=True)
    assert isinstance(error, TimeoutError)
    assert str(error) == "timed out waiting for the reply (node 10.0.0.1:7000)"


def test_no_node_reachable_error_lists_each_cause_once() -> None:
    causes = [
        (NODE, errors.ConnectionFailedError(NODE, "refused")),
        (NODE, errors.LoadingError("LOADING")),
    ]
    assert str(errors.NoNodeReachableError(causes)).endswith("10.0.0.1:7000: refused; 10.0.0.1:7000: LOADING")


REFUSED = errors.ConnectionFailedError(NODE, "refused")
EXAMPLES: list[errors.ClusterError] = [
    errors.ArgumentError(1, None),
    errors.InvalidCallError("invalid call"),
    errors.UnencodableError("utf-8", "\ud800", 0, 1, "surrogates not allowed"),
    errors.UnsupportedCommandError("MULTI"),
    errors.PipelineFullError(3),
    errors.ClosedError("closed"),
    error_from_reply("OOM command not allowed"),
    error_from_reply("MOVED 3999 127.0.0.1:6381"),
    errors.TooManyRedirectsError(1, ("a", "b")),
    errors.SlotNotCoveredError(7),
    REFUSED,
    errors.UnexpectedReplyError("GET", "a map"),
    errors.NoNodeReachableError([(NODE, REFUSED)]),
    errors.DeadlineExceededError("the reply", NODE, maybe_executed=True),
    errors.PipelineError(1, "GET", REFUSED, [1, REFUSED]),
    pattern_errors.LoadTimeoutError("k", 1.5),
    pattern_errors.StaleCacheError(["k"], REFUSED),
    pattern_errors.LockLostError("name", "was lost"),
    pattern_errors.RateLimitedError("name", 1.5),
    pattern_errors.JournalFullError(3, None),
    pattern_errors.PendingChangeError("k"),
]


@pytest.mark.parametrize("error", EXAMPLES, ids=lambda error: type(error).__name__)
def test_errors_survive_pickling_and_copying(error: errors.ClusterError) -> None:
    for restored in (pickle.loads(pickle.dumps(error)), copy.copy(error)):
        assert (type(restored), str(restored)) == (type(error), str(error))
        assert repr(vars(restored)) == repr(vars(error))
