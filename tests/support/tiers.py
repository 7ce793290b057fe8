"""The division of the Python tests into two tiers, and the switch for the extended tests.

`scripts/test` runs the first tier, and CI runs both. A test is in the first tier unless it is listed here.
An entry is a folder, a file or a test function, relative to `tests/`. The most specific entry applies.
"""

import os

RUN_ALL = os.environ.get("PYCLUSTER_TEST_ALL") == "1"
"""Whether `scripts/test --all` is running, which adds the `extended` tests and uses larger inputs."""

LOAD_PAUSE_S = 0.0 if RUN_ALL else 0.003
"""The pause between the requests of a background client, which would otherwise use a full core."""

SECOND_TIER = (
    # Several hosts, upgrades and packaging.
    "hosts",
    "install",
    "cluster/test_pid_1.py",
    "cluster/client/test_client_portability.py",
    # Outside programs.
    "interchange",
    "packages",
    "cluster/test_grafana.py",
    "cluster/test_redis_cli.py",
    "cluster/test_third_party_clients.py",
    "cluster/client/test_client_gevent.py",
    "cluster/client/test_client_prefork.py",
    "proxy/test_libraries.py",
    # Slow fault scenarios and edge cases of features that have an end-to-end test in the first tier.
    "planned",
    "postgres/test_supervised_follower.py",
    "badinput/test_unbounded_requests.py",
    "cluster/test_backup.py",
    "cluster/test_client_buffers.py",
    "cluster/test_cluster_meet.py",
    "cluster/test_cluster_replication.py",
    "cluster/test_cluster_wide_settings.py",
    "cluster/test_compression_operations.py::test_crashed_node_stays_down_until_a_temporary_setting_is_resolved",
    "cluster/test_compression_operations.py::test_node_whose_data_fitted_uncompressed_applies_a_lower_limit",
    "cluster/test_compression_operations.py::test_stopped_cluster_starts_without_compression_when_confirmed",
    "cluster/test_damaged_files.py",
    "cluster/test_data_loss_warnings.py",
    "cluster/test_doctor.py",
    "cluster/test_enabling_persistence.py",
    "cluster/test_failover.py",
    "cluster/test_file_permissions.py",
    "cluster/test_import.py",
    "cluster/test_memory.py",
    "cluster/test_migration.py",
    "cluster/test_move_slots_memory_limit.py",
    "cluster/test_open_slot_transfers.py",
    "cluster/test_planned_shutdowns.py",
    "cluster/test_power_cuts.py",
    "cluster/test_probabilistic_transfer.py",
    "cluster/test_process_crashes.py",
    "cluster/test_proxy_supervision.py",
    "cluster/test_redis_cache_ports.py",
    "cluster/test_repeated_switchovers.py",
    "cluster/test_reply_delivery.py",
    "cluster/test_restore_edge_cases.py",
    "cluster/test_scaling.py",
    "cluster/test_scans.py",
    "cluster/test_search_transfer.py",
    "cluster/test_settings.py",
    "cluster/test_stale_sources.py",
    "cluster/test_suspended.py",
    "cluster/test_top_terminal.py",
    "cluster/test_unattended.py",
    "cluster/test_untrusted_text.py",
    "cluster/test_users.py",
    "cluster/client/test_client_interruptions.py",
    "cluster/client/test_client_reply_limits.py",
    "cluster/client/test_client_timeouts.py",
    "cluster/client/test_client_topology_changes.py",
    "cluster/client/test_pattern_documents.py",
    "cluster/client/test_patterns_under_faults.py",
    "cluster/client/test_slow_loaders.py",
    "once/test_lost_replies.py::test_connection_cut_at_every_byte",
    "postgres/test_follower_faults.py",
    "proxy/test_bad_input.py",
    "proxy/test_draining.py",
    "proxy/test_failovers.py",
    "proxy/test_outages.py",
    "proxy/test_tools.py",
    "replication/test_apply_failures.py",
    "replication/test_initial_aof.py",
    "replication/test_module_data.py",
    "replication/test_newest_files.py",
    "replication/test_restarts.py",
    "replication/test_storm.py",
    "search/test_sharded_faults.py",
)

# The exceptions: the end-to-end tests of features whose other tests are in the second tier.
FIRST_TIER = (
    "cluster/test_backup.py::test_backup_restores_into_a_different_node_count_under_write_load",
    "cluster/test_backup.py::test_supervisor_takes_scheduled_backups_and_reports_failures",
    "cluster/test_cluster_meet.py::test_cluster_meet_joins_two_nodes_and_is_idempotent",
    "cluster/test_cluster_wide_settings.py::test_acl_changes_apply_to_all_nodes",
    "cluster/test_cluster_wide_settings.py::test_cluster_wide_setting_applies_to_all_nodes_and_survives_restarts",
    "cluster/test_doctor.py::test_doctor_remedy_aborts_an_endless_script",
    "cluster/test_failover.py::test_killed_primary_fails_over_without_data_loss",
    "cluster/test_failover.py::test_rolling_restart_replaces_all_processes_without_data_loss",
    "cluster/test_failover.py::test_short_chaos_run_violates_no_guarantee",
    "cluster/test_import.py::test_import_under_write_load_copies_all_data",
    "cluster/test_process_crashes.py::test_killed_node_is_restarted",
    "cluster/test_process_crashes.py::test_supervisor_crash_does_not_affect_clients_and_nodes_are_adopted",
    "cluster/test_scaling.py::test_scaling_from_three_to_five_primaries_and_back_under_load",
    "cluster/test_settings.py::test_data_survives_node_and_cluster_restarts",
    "cluster/test_settings.py::test_up_applies_settings_to_a_running_cluster",
    "hosts/test_two_hosts.py::test_witness_lets_the_cluster_survive_losing_a_data_host",
    "install/test_documents.py",
    "interchange/test_faults.py",
    "interchange/test_migrate.py",
    "proxy/test_failovers.py::test_commands_run_once_and_in_order",
)

_TIERS = dict.fromkeys(SECOND_TIER, "2") | dict.fromkeys(FIRST_TIER, "1")


def tier_of(name: str) -> str:
    """Return the tier, "1" or "2", of a test that is named like an entry."""
    entries = [entry for entry in _TIERS if entry == name or _contains(entry, name)]
    return _TIERS[max(entries, key=len)] if entries else "1"


def tiers_in(path: str) -> set[str]:
    """Return the tiers that the tests in a folder or file can have."""
    return {tier_of(path), *(tier for entry, tier in _TIERS.items() if _contains(path, entry))}


def _contains(outer: str, inner: str) -> bool:
    return inner.startswith((f"{outer}/", f"{outer}::"))
