"""The division of the Python tests into two tiers, and the switches of `scripts/test`.

`scripts/test` runs the first tier, and the gate (`.ci/run`) runs both. A test is in the second tier unless it
is listed here. An entry is a folder, a file or a test function, relative to `tests/`. A list is used instead
of markers, so that the first tier does not import the other files and their dependencies.

The first tier must stay within three minutes on two cores. Its tests need only the `test` extra: no root,
outside program, network access or load generator.
"""

import os

RUN_ALL = os.environ.get("PYCLUSTER_TEST_ALL") == "1"
"""Whether `scripts/test --all` is running, which adds the `extended` tests and uses larger inputs."""

DEFAULT_SEED = 1
SEED = int(os.environ.get("PYCLUSTER_TEST_SEED", DEFAULT_SEED))
"""The seed for generated input, which only `scripts/test --seed` changes."""

LOAD_PAUSE_S = 0.0 if RUN_ALL else 0.003
"""The pause between the requests of a background client, which would otherwise use a full core."""

FIRST_TIER = (
    # Unit tests, except those of the tools and scripts.
    "unit/cdc",
    "unit/cli",
    "unit/client",
    "unit/cluster",
    "unit/node",
    "unit/runtime",
    "unit/supervisor",
    "unit/test_tiers.py",
    # Samples of the property and simulation tests.
    "property/client/test_accelerator.py",
    "property/client/test_batch.py",
    "property/client/test_slots.py",
    "simulation/test_random_runs.py::test_invariants_hold_if_buses_crash_with_their_nodes",
    # Every data type. The first file compares each group of commands with Valkey.
    "differential/test_sequences.py",
    "differential/test_json_commands.py::test_replies",
    "cluster/client/test_probabilistic_commands.py",
    # The README's highlights, end to end.
    "cluster/client/test_django_round_trips.py",
    "differential/test_memory_overhead.py",
    "differential/test_hit_rates.py::test_new_small_keys_survive_in_a_cache_full_of_large_values",
    "cluster/test_failover.py::test_killed_primary_fails_over_without_data_loss",
    "cluster/test_up_and_down.py::test_cluster_restarts_without_options_after_down",
    "replication/test_acknowledged.py::test_acknowledged_write_is_already_on_the_replica",
    "replication/test_compressed_capacity.py::test_restart_from_rdb_keeps_every_key",
    "once/test_lost_replies.py::test_patterns_count_once",
    "proxy/test_redis_port_failovers.py::test_state_of_every_connection_is_restored",
    "proxy/test_failovers.py::test_connection_state_is_restored_on_the_new_primary",
    "cluster/test_memcached_port.py::test_memcached_port_can_be_added_to_and_removed_from_a_running_cluster",
    "cluster/client/test_json_and_search.py::test_search_merges_all_shards",
    "cluster/client/test_semantic_cache.py::test_lookup_returns_the_nearest_entry_within_the_threshold",
    "postgres/test_freshness_protocol.py::test_changed_row_invalidates_only_its_values",
    "cluster/client/test_cached.py::test_results_are_cached_per_argument_until_invalidated",
    "cluster/client/test_lock.py::test_lock_is_exclusive_and_fencing_tokens_increase",
    "cluster/client/test_limits.py::test_concurrent_threads_cannot_exceed_the_limit",
)


def tier_of(name: str) -> str:
    """Return the tier, "1" or "2", of a test that is named like an entry."""
    return "1" if any(entry == name or _contains(entry, name) for entry in FIRST_TIER) else "2"


def tiers_in(path: str) -> set[str]:
    """Return the tiers that the tests in a folder or file can have."""
    return {tier_of(path), *("1" for entry in FIRST_TIER if _contains(path, entry))}


def _contains(outer: str, inner: str) -> bool:
    return inner.startswith((f"{outer}/", f"{outer}::"))
