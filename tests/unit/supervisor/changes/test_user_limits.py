"""The check of a backup's users against the user limit."""

from pathlib import Path

import pytest

from pycluster.cluster.map.setting_limits import USERS_MAX
from pycluster.runtime.user_lines import USER_SETTING_PREFIX, USERS
from pycluster.supervisor.changes.checks.user_limits import check_restored_users
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError


def test_users_of_the_start_command_count_towards_the_limit_of_a_restore(tmp_path: Path) -> None:
    directory, settings = ClusterDirectory(tmp_path), {USERS: "admin on nopass"}
    directory.write_config(
        ClusterConfig.new(host="::1", port=7000, nodes=1, replicas=0, settings=settings, log_format="text")
    )
    with pytest.raises(InputError, match=f"the user limit is {USERS_MAX} users.* {USERS_MAX + 1}"):
        check_restored_users(directory, {f"{USER_SETTING_PREFIX}u{i}": "on" for i in range(USERS_MAX)})
