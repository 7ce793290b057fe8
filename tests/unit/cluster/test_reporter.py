"""When a host sends and resends the report on its nodes."""

import attrs
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.controller.node_health import NodeHealth
from pycluster.cluster.controller.reporter import HostReporter
from pycluster.cluster.messages.peers import Ballot, HostReport
from pycluster.cluster.rules import FailoverRules


class ReporterHarness:
    """Captures the reports that one host sends to the coordinator."""

    def __init__(self) -> None:
        self.outbox, self.nodes = Outbox(), NodeHealth([], node_timeout_ms=1_000, now_ms=0)
        self.cluster_map = planned_cluster_map()
        self.reporter = HostReporter(
            0, self.outbox, FailoverRules(ack_replicas=1, node_timeout_ms=1_000), now_ms=0
        )

    def sent_at(self, now_ms: int, ballot: int = 1) -> list[int]:
        """Return the sequence numbers of the reports sent at `now_ms`."""
        coordinator = Ballot(number=ballot, host_id=HOST_ID)
        self.reporter.handle_time(self.nodes, self.cluster_map, coordinator, now_ms=now_ms)
        sent = [each.message for each in self.outbox.take_ready()]
        return [each.seq for each in sent if isinstance(each, HostReport)]


def test_report_is_resent_for_a_new_ballot_even_from_the_same_host() -> None:
    reports = ReporterHarness()
    (first,) = reports.sent_at(0)
    reports.reporter.handle_ack(first)
    assert reports.sent_at(10_000) == []
    (second,) = reports.sent_at(10_001, ballot=2)
    # An ack for an earlier report does not cover this one.
    reports.reporter.handle_ack(first)
    assert reports.sent_at(20_000, ballot=2) == [second]
    reports.reporter.handle_ack(second)
    assert reports.sent_at(30_000, ballot=2) == []


def test_sequence_number_skips_ahead_of_a_higher_ack() -> None:
    reports = ReporterHarness()
    reports.sent_at(0)
    reports.reporter.handle_ack(700)
    assert reports.sent_at(1) == [701]


def test_new_map_version_causes_a_report_only_if_it_names_another_local_incarnation() -> None:
    reports = ReporterHarness()
    first, *others = reports.cluster_map.shards
    reports.nodes.set_members([first.primary_id])
    reports.reporter.handle_ack(*reports.sent_at(0))
    reports.cluster_map = attrs.evolve(reports.cluster_map, version=100)
    assert reports.sent_at(1) == []
    promoted = attrs.evolve(first, primary_run_id="f" * 40)
    reports.cluster_map = attrs.evolve(reports.cluster_map, version=101, shards=(promoted, *others))
    assert len(reports.sent_at(2)) == 1
