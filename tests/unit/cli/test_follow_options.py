"""The follower's options on a host of a cluster in which another host already follows the database."""

import attrs
import pytest
from unit.cluster.test_recovery import LOST
from unit.supervisor.changes.test_description import follower, map_with
from unit.supervisor.changes.test_joining import joining_host
from unit.supervisor.planning import OWN_HOST, observation

from pycluster.cli.options.follow import FollowOptions
from pycluster.supervisor.changes.description.duties import describe_duties
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.directory.duties import describe_scope
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.errors import InputError

DSN = "postgresql://db/shop"


@pytest.fixture
def seen() -> Observation:
    cluster_map = map_with(describe_duties(LOST, Schedule(), follower("shop")))
    config = UpOptions().new_config().with_cluster_wide_settings(cluster_map.settings)
    return observation(config, cluster_map=cluster_map, host_id=OWN_HOST)


def test_second_follower_needs_only_the_connection_string(seen: Observation) -> None:
    change = FollowOptions(DSN).applied_to(seen)
    assert change.settings is not None
    assert (change.settings.tables, change.facts) == (("orders",), {})
    with pytest.raises(InputError, match="at least one --follow-table"):
        FollowOptions("postgresql://db/blog").applied_to(seen)


def test_host_without_a_follower_changes_the_tables_of_the_others(seen: Observation) -> None:
    change = FollowOptions(schemas=("public",)).applied_to(seen)
    assert (change.subject, change.facts) == (None, describe_scope("shop", schemas=["public"]))
    with pytest.raises(InputError, match="no database is followed"):
        FollowOptions(name="blog", tables=("posts",)).applied_to(seen)


@pytest.mark.parametrize("is_joining", [False, True])
def test_outdated_start_keeps_the_tables_of_the_cluster(seen: Observation, is_joining: bool) -> None:
    seen = attrs.evolve(seen, last_start=LastStart(stated=describe_scope("shop", tables=["old"])))
    if is_joining:
        seen = attrs.evolve(seen, config=None, joiner=joining_host())
    plan = make_plan(UpOptions(follow=FollowOptions(DSN, tables=("old",))), seen)
    assert plan.follower is not None
    assert plan.follower.settings is not None
    assert (plan.follower.settings.tables, plan.record.pending) == (("orders",), {})
    assert "ignoring the followed tables" in plan.notes[0]
