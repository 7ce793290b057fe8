"""Retries of `LocalCluster` and `LocalServer` do not depend on the wording of an error."""

from pycluster.supervisor.errors import InputError
from pycluster.supervisor.testing.port_retries import ATTEMPTS_MAX, PortRetries


def test_failure_that_changes_with_the_port_is_retried_up_to_the_limit():
    retries = PortRetries(is_port_fixed=False)
    allowed = [retries.should_retry(InputError(str(port))) for port in range(ATTEMPTS_MAX)]
    assert allowed == [True] * (ATTEMPTS_MAX - 1) + [False]


def test_failure_that_repeats_on_another_port_is_final():
    retries = PortRetries(is_port_fixed=False)
    assert [retries.should_retry(InputError("bad setting")) for _ in range(2)] == [True, False]


def test_fixed_port_is_never_retried():
    assert not PortRetries(is_port_fixed=True).should_retry(InputError("7000"))
