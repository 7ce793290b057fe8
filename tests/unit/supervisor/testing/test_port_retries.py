"""Retries of `LocalCluster` and `LocalServer` do not depend on the wording of an error."""

from pycluster.supervisor.errors import InputError
from pycluster.supervisor.testing.port_retries import ATTEMPTS_MAX, PortRetries


def test_port_dependent_failure_is_retried_up_to_the_limit():
    retries = PortRetries(is_port_fixed=False)
    allowed = [retries.should_retry(InputError(str(port))) for port in range(ATTEMPTS_MAX)]
    assert allowed == [True] * (ATTEMPTS_MAX - 1) + [False]


def test_same_failure_on_another_port_is_not_retried():
    retries = PortRetries(is_port_fixed=False)
    assert [retries.should_retry(InputError("bad setting")) for _ in range(2)] == [True, False]


def test_fixed_port_is_never_retried():
    assert not PortRetries(is_port_fixed=True).should_retry(InputError("7000"))
