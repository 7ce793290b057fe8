import random

import pytest

from pycluster.client.address import Address
from pycluster.client.errors import (
    ClosedError,
    ClusterDownError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    LoadingError,
    MasterDownError,
    NoAckError,
    ResponseError,
    SlotNotCoveredError,
    TlsError,
    TooManyRedirectsError,
    TryAgainError,
    WrongTypeError,
    error_from_reply,
    maybe_executed,
)
from pycluster.client.routing.redirects import (
    BACKOFF_BASE_MS,
    BACKOFF_MAX_MS,
    REDIRECTS_MAX,
    REDIRECTS_WITHOUT_BACKOFF,
    RETRY_RULES,
    FailureKind,
    GiveUp,
    Retry,
    RetryState,
    backoff_ms,
    classify,
)

A, B = Address("a", 1), Address("b", 2)


def retry_state(*, repeatable: bool = True, deadline_ms: int = 10**9, retries_max: int = 16) -> RetryState:
    return RetryState(repeatable, deadline_ms, retries_max)


def decide(one: RetryState, error: Exception, *, now_ms: int = 0) -> Retry | GiveUp:
    return one.decide(error, source=A, now_ms=now_ms, rng=random.Random(1))


def final_error(*errors: Exception, is_write: bool = True) -> Exception:
    """Fail one attempt with each error. The deadline passes during the last attempt."""
    one = RetryState(True, 10_000, 16, awaits_confirmation=True, is_write=is_write)
    for error in errors[:-1]:
        assert isinstance(decide(one, error), Retry)
    decision = decide(one, errors[-1], now_ms=10_000)
    assert isinstance(decision, GiveUp)
    return decision.error


@pytest.mark.parametrize("ambiguous", [ConnectionLostError(A, "reset"), NoAckError("NOACK timed out")])
@pytest.mark.parametrize(
    "last",
    [
        ConnectionFailedError(B, "refused"),
        TlsError(B, "expired certificate"),
        DeadlineExceededError("a free connection", B, maybe_executed=False),
        SlotNotCoveredError(5),
        ClosedError("the client is closed"),
        NoAckError("NOACK the reply depends on an unacknowledged write"),
        *map(error_from_reply, ["MOVED 5 b:2", "ASK 5 b:2", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "BUSY"]),
        *map(error_from_reply, ["OOM", "NOPERM", "WRONGPASS", "READONLY", "NOREPLICAS"]),
    ],
    ids=repr,
)
def test_failed_retry_of_a_write_reports_an_unknown_outcome(ambiguous: Exception, last: Exception) -> None:
    error = final_error(ambiguous, ConnectionFailedError(A, "refused"), last)
    assert (type(error), str(error), error.__cause__) == (type(ambiguous), str(ambiguous), last)
    assert maybe_executed(error)
    assert ambiguous.__cause__ is None


@pytest.mark.parametrize(
    "last",
    [
        WrongTypeError("WRONGTYPE"),
        ConnectionLostError(B, "reset"),
        DeadlineExceededError("the reply", B, maybe_executed=True),
    ],
)
def test_error_that_may_follow_an_execution_is_raised_unchanged(last: Exception) -> None:
    assert final_error(ConnectionLostError(A, "reset"), last) is last


def test_last_error_is_raised_if_no_data_can_have_changed() -> None:
    refused = ConnectionFailedError(A, "refused")
    assert final_error(ConnectionLostError(A, "reset"), refused, is_write=False) is refused
    assert final_error(ClusterDownError("CLUSTERDOWN"), refused) is refused
    assert not maybe_executed(refused)


def test_timeout_reports_whether_the_command_was_sent() -> None:
    assert maybe_executed(DeadlineExceededError("the reply", A, maybe_executed=True))
    assert not maybe_executed(DeadlineExceededError("a free connection", A, maybe_executed=False))


def test_every_failure_kind_has_a_rule() -> None:
    assert set(RETRY_RULES) == set(FailureKind)


def test_moved_is_followed_immediately_and_triggers_a_refresh() -> None:
    assert decide(retry_state(), error_from_reply("MOVED 5 b:2")) == Retry(B, False, 0, refresh=True)


def test_ask_is_followed_with_asking_and_triggers_no_refresh() -> None:
    assert decide(retry_state(), error_from_reply("ASK 5 b:2")) == Retry(B, True, 0, refresh=False)


@pytest.mark.parametrize(
    ("error", "refresh"),
    [
        (TryAgainError("TRYAGAIN"), False),
        (ClusterDownError("CLUSTERDOWN"), True),
        (LoadingError("LOADING"), True),
        (MasterDownError("MASTERDOWN"), True),
        (SlotNotCoveredError(5), True),
        (ConnectionFailedError(A, "refused"), True),
        (ConnectionLostError(A, "reset"), True),
    ],
)
def test_transient_failure_is_retried_with_backoff(error: Exception, refresh: bool) -> None:
    decision = decide(retry_state(), error)
    assert isinstance(decision, Retry)
    assert (decision.address, decision.asking, decision.refresh) == (None, False, refresh)
    assert 0 < decision.delay_ms <= BACKOFF_BASE_MS


@pytest.mark.parametrize("error", [WrongTypeError("WRONGTYPE"), ResponseError("ERR"), ValueError("bug")])
def test_permanent_error_is_not_retried(error: Exception) -> None:
    assert classify(error) is FailureKind.NOT_RETRYABLE
    assert decide(retry_state(), error) == GiveUp(error, refresh=False)


def test_timeout_gives_up_and_triggers_a_refresh() -> None:
    error = DeadlineExceededError("the reply", A, maybe_executed=True)
    assert decide(retry_state(), error) == GiveUp(error, refresh=True)


def test_write_with_a_lost_reply_is_not_retried() -> None:
    error = ConnectionLostError(A, "reset")
    assert decide(retry_state(repeatable=False), error) == GiveUp(error, refresh=True)


def test_write_that_was_never_executed_is_retried() -> None:
    assert isinstance(decide(retry_state(repeatable=False), ConnectionFailedError(A, "refused")), Retry)
    assert isinstance(decide(retry_state(repeatable=False), ClusterDownError("CLUSTERDOWN")), Retry)


def test_redirect_limit_raises_an_error_that_lists_all_hops() -> None:
    one = retry_state(retries_max=0)
    decisions = [decide(one, error_from_reply(f"MOVED 5 h:{port}")) for port in range(1, REDIRECTS_MAX + 2)]
    assert all(isinstance(decision, Retry) for decision in decisions[:-1])
    last = decisions[-1]
    assert isinstance(last, GiveUp)
    assert isinstance(last.error, TooManyRedirectsError)
    assert last.error.slot == 5
    assert last.error.hops == tuple(f"h:{port}" for port in range(1, REDIRECTS_MAX + 2))


@pytest.mark.parametrize("code", ["MOVED", "ASK"])
def test_redirect_loop_is_followed_until_the_deadline(code: str) -> None:
    one, now_ms = retry_state(deadline_ms=3_000), 0
    while isinstance(decision := decide(one, error_from_reply(f"{code} 5 b:2"), now_ms=now_ms), Retry):
        now_ms += decision.delay_ms
    assert 3_000 - BACKOFF_MAX_MS <= now_ms < 3_000
    assert isinstance(decision.error, TooManyRedirectsError)


def test_first_redirects_are_immediate_and_later_ones_back_off() -> None:
    one = retry_state()
    delays = []
    for _ in range(REDIRECTS_MAX):
        decision = decide(one, error_from_reply("MOVED 5 b:2"))
        assert isinstance(decision, Retry)
        delays.append(decision.delay_ms)
    assert delays[:REDIRECTS_WITHOUT_BACKOFF] == [0] * REDIRECTS_WITHOUT_BACKOFF
    assert all(delay > 0 for delay in delays[REDIRECTS_WITHOUT_BACKOFF:])


@pytest.mark.parametrize(("code", "refresh"), [("MOVED", True), ("ASK", False)])
def test_redirect_to_an_unknown_host_backs_off_and_retries(code: str, refresh: bool) -> None:
    decision = decide(retry_state(), error_from_reply(f"{code} 5 ?:7001"))
    assert isinstance(decision, Retry)
    assert (decision.address, decision.asking, decision.refresh) == (None, False, refresh)
    assert decision.delay_ms > 0


def test_redirect_to_an_invalid_address_is_not_retried() -> None:
    error = error_from_reply("MOVED 5 b:port")
    assert decide(retry_state(), error) == GiveUp(error, refresh=True)


def test_retry_limit_gives_up_with_the_last_error() -> None:
    one, error = retry_state(retries_max=2), ClusterDownError("CLUSTERDOWN")
    assert [type(decide(one, error)) for _ in range(3)] == [Retry, Retry, GiveUp]
    assert error.__notes__ == ["gave up after 3 attempts"]


def test_redirects_do_not_use_up_retries() -> None:
    one = retry_state(retries_max=1)
    decide(one, error_from_reply("MOVED 5 b:2"))
    assert isinstance(decide(one, LoadingError("LOADING")), Retry)


def test_no_retry_starts_after_the_deadline() -> None:
    error = LoadingError("LOADING")
    assert isinstance(decide(retry_state(deadline_ms=1_000), error, now_ms=900), Retry)
    assert isinstance(decide(retry_state(deadline_ms=1_000), error, now_ms=999), GiveUp)
    assert isinstance(
        decide(retry_state(deadline_ms=1_000), error_from_reply("MOVED 5 b:2"), now_ms=1_000), GiveUp
    )


def test_backoff_is_exponential_capped_and_jittered() -> None:
    rng = random.Random(7)
    for step in range(40):
        full_ms = min(BACKOFF_BASE_MS * 2 ** max(step - 3, 0), BACKOFF_MAX_MS)
        pauses = {backoff_ms(step, rng) for _ in range(200)}
        assert full_ms / 2 <= min(pauses) < max(pauses) <= full_ms
