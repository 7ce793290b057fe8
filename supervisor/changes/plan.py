"""The changes that one `up` makes."""

from collections.abc import Collection, Mapping, Sequence

import attrs

from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.duty_options import DutyChange
from pycluster.supervisor.changes.options.placement_options import PlacementOptions
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import Facts, facts_among
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.port_facts import closed_shards
from pycluster.supervisor.configuration.swaps import Swaps, to_change, without_facts
from pycluster.supervisor.configuration.tls_settings import TLS_FILE_SETTINGS
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.duties.follower_settings import FollowerSettings


@attrs.frozen(kw_only=True)
class Plan:
    """The difference between the observed state and the state that the options describe.

    Attributes:
        options: The options that apply, without outdated ones and with implied ones.
        config: This host's new config, with the cluster-wide entries that the plan assumes.
        swaps: The cluster-wide entries that a running host commits together.
        record: The new record of the last start. A start needs no quorum, so its swaps are pending here.
        stated: The facts that a start command states, including outdated ones.
        named_users: The users that a start command declares, including outdated ones.
        placement: The new placement; None keeps it. The same holds for `backups` and `follower`.
        notes: Messages about ignored, implied and overridden options.
        kept: Messages about the options of earlier starts that are missing, and still apply.
    """

    seen: Observation
    options: UpOptions
    config: ClusterConfig
    record: LastStart
    swaps: Swaps = attrs.field(factory=dict, repr=False)
    stated: Facts = attrs.field(factory=dict)
    named_users: Collection[str] = ()
    backups: DutyChange[Schedule] | None = None
    follower: DutyChange[FollowerSettings | None] | None = None
    placement: PlacementOptions | None = None
    notes: Sequence[str] = ()
    kept: Sequence[str] = ()

    @property
    def before(self) -> ClusterConfig:
        """The observed config. For a new host, it is the same as `config`."""
        return self.seen.config or self.config

    @property
    def change(self) -> ChangeSettings:
        """The entries that `swaps` write and remove."""
        return to_change(self.config, self.swaps)

    @property
    def settings_change(self) -> ChangeSettings:
        """The part of `change` that concerns settings and users."""
        return to_change(self.config, without_facts(self.swaps))

    @property
    def result(self) -> ClusterConfig:
        """This host's config after the commit."""
        return self.config.with_cluster_wide_change(self.change.given, self.change.taken_back)

    @property
    def duties(self) -> tuple[Schedule, FollowerSettings | None]:
        """This host's backup schedule and follower after the commit."""
        schedule = self.backups.settings if self.backups else self.seen.schedule
        return schedule, self.follower.settings if self.follower else self.seen.follower

    @property
    def closed_shards(self) -> list[int]:
        """The ports whose data the commit deletes."""
        return closed_shards(facts_among(self.change.given))

    @property
    def reloaded_files(self) -> list[str]:
        """The given settings whose files may have new contents, even if their paths are unchanged."""
        return [name for name in (*TLS_FILE_SETTINGS, "aclfile") if self.options.settings.get(name)]

    @property
    def is_empty(self) -> bool:
        """Whether the host and the cluster-wide entries already match the options."""
        return (
            self.result == self.seen.config
            and (self.backups is None or self.backups.settings == self.seen.schedule)
            and (self.follower is None or self.follower.settings == self.seen.follower)
        )


@attrs.frozen(kw_only=True)
class PlanOutcome:
    """The supervisor's reply to a plan.

    Attributes:
        conflicts: The names of a `ConflictError`. Nothing has changed.
        is_reverted: The new follower has failed, and the previous one continues. Nothing has changed.
        since: The settings version before the commit; None if there was no commit.
        dropped: The removed per-node overrides, each with the affected nodes.
        restarted: The number of restarted nodes.
        has_failed: A process has not applied the plan, for one of the reasons in `problems`.
    """

    conflicts: Sequence[str] = ()
    is_reverted: bool = False
    since: int | None = None
    dropped: Mapping[str, str] = attrs.field(factory=dict)
    restarted: int = 0
    problems: Sequence[str] = ()
    has_failed: bool = False
    follower_message: str = ""
    has_follower_failed: bool = False
