"""redisvl, unmodified. `scripts/tools/search-packages` runs these scenarios and those of larger packages."""

import pytest
import redis
from packages.plain_port import PlainPort
from packages.search import redisvl_extensions, redisvl_indexes


@pytest.mark.extended
@pytest.mark.parametrize("scenario", [redisvl_indexes, redisvl_extensions], ids=["indexes", "extensions"])
def test_scenario_continues_after_a_failover(server, failovers, scenario):
    with redis.Redis(port=server.port) as client:
        client.flushall()

    def kill_primary():
        if isinstance(server, PlainPort) and next(failovers):
            server.kill_primary()

    scenario.run(f"redis://127.0.0.1:{server.port}/0", kill_primary)
