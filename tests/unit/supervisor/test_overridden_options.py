"""Messages from `up` about options that a cluster-wide value overrides."""

import attrs

from pycluster.supervisor.directory.cluster_config import ClusterWideValue
from pycluster.supervisor.provisioning.up_options import UpOptions
from pycluster.supervisor.startup.change_messages import describe_overridden_options


def test_ignored_user_option_is_reported_only_if_it_had_no_effect() -> None:
    common = {"user ada": ClusterWideValue(value="on nopass +get", version=2)}
    config = attrs.evolve(UpOptions(nodes=1, replicas=0).new_config(), common=common)
    options = UpOptions(settings={"user": "ada on nopass +get"})
    [line] = describe_overridden_options(config, options, common)
    assert line.startswith("user ada is unchanged, because it is defined cluster-wide")
    assert (
        describe_overridden_options(config, options, {"user ada": ClusterWideValue(value="off", version=1)})
        == []
    )
