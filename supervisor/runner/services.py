"""Creates and connects the parts of a supervisor."""

import attrs
import trio

from pycluster.supervisor.changes.launch import DirectoryClaim
from pycluster.supervisor.directory.start_file import load_last_start
from pycluster.supervisor.duties.backup_scheduler import BackupScheduler
from pycluster.supervisor.monitoring.report.report import ClusterReport
from pycluster.supervisor.runner.committer import Committer
from pycluster.supervisor.runner.described_host import DescribedHost
from pycluster.supervisor.runner.membership import Membership
from pycluster.supervisor.runner.persistence_upgrader import PersistenceUpgrader
from pycluster.supervisor.runner.plan_handler import PlanHandler
from pycluster.supervisor.runner.port_changes import PortChanges
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.reconfiguration import Reconfiguration
from pycluster.supervisor.runner.reporter import ClusterReporter
from pycluster.supervisor.runner.restarts import NodeRestarter
from pycluster.supervisor.runner.settings_sync import SettingsSync
from pycluster.supervisor.runner.start_record import StartRecord
from pycluster.supervisor.runner.startup_monitor import StartupMonitor


class Services:
    """The parts of one supervisor."""

    def __init__(self, claimed: DirectoryClaim, tree: ProcessTree) -> None:
        directory, plan = claimed.directory, claimed.plan
        self.directory, self.tree = directory, tree
        self.is_serving = False
        self.startup = StartupMonitor(tree, self.report)
        self.restarter = NodeRestarter(tree)
        self.record = StartRecord(directory, plan.record, load_last_start(directory, tree.config))
        self.settings_sync = sync = SettingsSync(
            tree, claimed.applied.progress, self.restarter.restart_each, self.record.record_change
        )
        self.membership = Membership(tree, sync.rebalance_memory)
        self.may_sync_settings = trio.Event()
        self.reporter = ClusterReporter(tree, sync)
        self.port_changes = PortChanges(tree, sync)
        self.backups = BackupScheduler(directory.path, lambda: tree.config.cluster_id)
        reconfiguration = Reconfiguration(tree, self.membership, self.restarter, sync, self.record)
        self.upgrader = PersistenceUpgrader(tree, reconfiguration)
        host = DescribedHost(tree, self.membership, self.backups, reconfiguration)
        self.committer = Committer(tree, sync, host, self.record, plan.stated)
        self.plans = PlanHandler(tree, self.committer, self.record, reconfiguration, self.backups)

    async def report(self) -> ClusterReport:
        """Return a report on the current state of the cluster."""
        report = await self.reporter.report(measures_usage=self.is_serving)
        return attrs.evolve(
            report,
            password_problem=self.record.users_problem(self.committer.error),
            description_problem=self.committer.problem,
        )
