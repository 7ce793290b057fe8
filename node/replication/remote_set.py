"""The in-sync replicas on other hosts, for which a primary's replies wait.

This is the node's side of `cluster/controller/set_handshake.py`.
"""

from pycluster.cluster.messages.incarnations import SetProposal
from pycluster.cluster.shard_mode import CONSISTENCY_DEFAULT_SETTING, Consistency, ShardMode
from pycluster.cluster.view import NodeRecord
from pycluster.node._engine import Engine


class RemoteSet:
    """Passes the committed and the proposed replicas to the engine.

    Attributes:
        proposal: The proposal that was accepted for the current version of the shard's entry.
        is_confirmed: A proposed replica has every answered write, or the proposal is empty.
        is_awaited: This node is a replica for which its primary's replies may wait, until it leaves the set.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._primary: NodeRecord | None = None
        """This node's record, while the node is the primary."""
        self.proposal: SetProposal | None = None
        self.is_confirmed = self.is_awaited = False

    def apply_record(self, record: NodeRecord, *, is_primary: bool) -> None:
        """Apply this node's record in the view. Call this before the engine changes its role."""
        if not is_primary or (self.proposal and self.proposal.entry_version != record.entry_version):
            self.proposal, self.is_confirmed = None, False
        self.is_awaited = (
            not is_primary
            and record.run_id in record.remote_in_sync
            and configured_mode(self._engine).consistency is not Consistency.ACKNOWLEDGED
        )
        # A deposed primary keeps its old set. An empty set would release the replies that have to fail.
        self._primary = record if is_primary else None
        self._update_engine()

    def accept(self, proposal: SetProposal) -> bool:
        """Accept the first proposal for the current entry. Return whether `proposal` is the accepted one."""
        is_current = self._primary is not None and self._primary.entry_version == proposal.entry_version
        if is_current and self.proposal is None:
            self.proposal = proposal
            self._update_engine()
        return proposal == self.proposal

    def poll(self) -> bool:
        """Update `is_confirmed`. Return whether the wait has ended, because it is true or there is no
        proposal.
        """
        self.is_confirmed = self.proposal is not None and (
            self.is_confirmed or self._engine.is_next_remote_set_confirmed()
        )
        return self.is_confirmed or self.proposal is None

    def _update_engine(self) -> None:
        if self._primary is not None:
            proposed = None if self.proposal is None else self.proposal.run_ids
            self._engine.set_remote_replicas(
                self._primary.remote_in_sync, proposed, confirms_all_writes=self._primary.is_replicated
            )


def configured_mode(engine: Engine) -> ShardMode:
    """Return the durability settings of a running engine."""
    names = ("consistency", CONSISTENCY_DEFAULT_SETTING, "appendonly", "appendfsync")
    consistency, default, appendonly, appendfsync = (engine.config_get(name)[name] for name in names)
    is_replicated = (consistency, default) == (Consistency.EVENTUAL.value, Consistency.REPLICATED.value)
    return ShardMode(
        consistency=Consistency.REPLICATED if is_replicated else Consistency(consistency),
        fsync_always=(appendonly, appendfsync) == ("yes", "always"),
    )
