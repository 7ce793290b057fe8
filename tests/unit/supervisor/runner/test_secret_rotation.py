"""Hosts with guessable secrets converge on new ones, whichever host starts, without locking any host out."""

from hypothesis import given
from hypothesis import strategies as st

from pycluster.supervisor.changes.secrets import Secrets, choose_secrets

BEFORE = Secrets("before", "before")


class Host:
    """A model of one host's current and accepted secrets."""

    def __init__(self, number: int) -> None:
        self.new = Secrets(f"{number}", f"node {number}")
        self.own = BEFORE
        self.is_done = False

    def accepts(self, other: Host) -> bool:
        """Return whether `other` shares a secret with this host and can therefore authenticate."""
        ours, theirs = ({host.own} | (set() if host.is_done else {BEFORE}) for host in (self, other))
        return bool(ours & theirs)


@given(st.integers(1, 5), st.data())
def test_hosts_agree_on_new_secrets_in_any_interleaving(count: int, data: st.DataObject) -> None:
    hosts = [Host(number) for number in range(count)]
    # A host polls its peers one at a time, and any of them may advance in between.
    seen: list[list[Secrets]] = [[] for _ in hosts]
    schedule = data.draw(st.lists(st.integers(0, count - 1), max_size=40))
    for at in [*schedule, *(list(range(count)) * count * 4)]:
        host = hosts[at]
        others = [other for other in hosts if other is not host]
        if host.is_done:
            continue
        if len(seen[at]) < len(others):
            seen[at].append(others[len(seen[at])].own)
        else:
            host.own, host.is_done = choose_secrets(host.own, BEFORE, seen[at], host.new)
            seen[at] = []
        assert all(each.accepts(other) for each in hosts for other in hosts)
    assert all(host.is_done for host in hosts)
    assert len({host.own for host in hosts}) == 1
    assert hosts[0].own != BEFORE
