"""Creates and connects the parts of a supervisor."""

import logging

import attrs
import trio

from pycluster.supervisor.changes.launch import DirectoryClaim
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.start_file import load_last_start
from pycluster.supervisor.duties.backup_scheduler import BackupScheduler
from pycluster.supervisor.monitoring.report.report import ClusterReport
from pycluster.supervisor.runner.committer import Committer
from pycluster.supervisor.runner.described_host import DescribedHost
from pycluster.supervisor.runner.membership import Membership
from pycluster.supervisor.runner.placement_agent import PlacementAgent
from pycluster.supervisor.runner.plan_handler import PlanHandler
from pycluster.supervisor.runner.port_changes import PortChanges
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.reconfiguration import Reconfiguration
from pycluster.supervisor.runner.reporter import ClusterReporter
from pycluster.supervisor.runner.restarts import NodeRestarter
from pycluster.supervisor.runner.secret_rotation import SecretRotation
from pycluster.supervisor.runner.settings_sync import SettingsSync
from pycluster.supervisor.runner.start_record import StartRecord
from pycluster.supervisor.runner.startup_monitor import StartupMonitor

log = logging.getLogger(__name__)


class Services:
    """The parts of one supervisor. `change_lock` is held while the config changes."""

    def __init__(self, claimed: DirectoryClaim, tree: ProcessTree) -> None:
        directory, plan, lock = claimed.directory, claimed.plan, trio.Lock()
        self.directory, self.tree, self.change_lock = directory, tree, lock
        self.is_serving = False
        self.startup = StartupMonitor(tree, self.report)
        self.restarter = NodeRestarter(directory, tree)
        self.membership = Membership(tree, self._rebalance_memory)
        self.placement = PlacementAgent(directory, lambda: tree.config, self.membership, lock)
        self.secrets = SecretRotation(tree, lock)
        self.record = StartRecord(directory, plan.record, load_last_start(directory, tree.config))
        self.settings_sync = sync = SettingsSync(
            tree, claimed.applied.progress, self.restarter.restart_each, lock, self.record.record_change
        )
        self.may_sync_settings = trio.Event()
        self.reporter = ClusterReporter(directory, tree, sync)
        self.port_changes = PortChanges(tree, sync)
        self.backups = BackupScheduler(directory.path, lambda: tree.config.cluster_id)
        reconfiguration = Reconfiguration(tree, self.membership, self.restarter, sync, self.record)
        host = DescribedHost(tree, self.membership, self.backups, reconfiguration, lock)
        self.committer = Committer(tree, sync, host, self.record, plan.stated)
        self.plans = PlanHandler(tree, self.committer, self.record, reconfiguration, self.backups, lock)

    async def report(self) -> ClusterReport:
        """Return a report on the current state of the cluster."""
        report = await self.reporter.report(measures_usage=self.is_serving)
        return attrs.evolve(
            report,
            password_problem=self.record.users_problem(self.committer.error),
            description_problem=self.committer.problem,
        )

    async def _rebalance_memory(self, before: ClusterConfig) -> None:
        """Redistribute `--cache` after nodes were added or removed. `before` is the previous config."""
        if not before.cache:
            return
        outcome = await self.settings_sync.apply_to_nodes(before, self.tree.config)
        for problem in outcome.problems:
            log.warning("%s", problem)
