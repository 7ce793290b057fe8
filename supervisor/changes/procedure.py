"""The steps of `up`, which are the same for creating, joining, resuming and reconfiguring a cluster.

1. `observe` reads the current state.
2. `planner` compares it with the options, and returns a `Plan`.
3. `check` validates the plan, and the user confirms any loss of data. Nothing has changed up to here.
4. `commit` sends the plan to the running supervisor, or `launch` stores it for a new supervisor.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

import attrs

from pycluster.supervisor.changes.change_messages import already_running_message
from pycluster.supervisor.changes.check import (
    check_config,
    check_host,
    check_membership,
    check_not_witness,
    check_options,
)
from pycluster.supervisor.changes.checks.file_system import check_file_system
from pycluster.supervisor.changes.launch import DirectoryClaim, launch
from pycluster.supervisor.changes.observe import observe
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.confirmation import Impact, confirm_impact, print_notes
from pycluster.supervisor.diagnostics.versions import check_process_versions
from pycluster.supervisor.directory.change_lock import change_lock
from pycluster.supervisor.directory.isolation import Shared, check_shared
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import is_locked
from pycluster.supervisor.directory.rolling_restart_lock import wait_for_new_supervisor
from pycluster.supervisor.errors import HOST_CONFIG_NAME, ConflictError, InputError
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.connections.supervisor_wait import wait_for_supervisor
lazy from pycluster.supervisor.changes.checks.plan_impact import check_all_hosts
lazy from pycluster.supervisor.changes.commit import commit

ATTEMPTS_MAX, ATTEMPT_INTERVAL_S = 5, 0.1
"""Retry limits for a command that has lost a conflict, and plans again."""


def apply_options(
    directory: ClusterDirectory,
    options: UpOptions,
    *,
    allow_running: bool,
    rebuild_state: bool = False,
    is_replacement: bool = False,
    assume_yes: bool = True,
) -> tuple[Plan, DirectoryClaim | None]:
    """Run all steps, and print the changes. Blocks while another `up` is changing this host.

    Returns the plan, and a claim if this process must now run the supervisor. `is_replacement` means that it
    replaces a supervisor and inherits its bus and nodes.

    Raises:
        InputError: the options are invalid, or a supervisor is running and `allow_running` is not set.
        ConflictError: other commands keep changing the same options.
        SupervisorError: the directory is unusable, or the plan cannot be applied.
    """

    def attempt() -> tuple[Plan, DirectoryClaim | None]:
        is_running = not is_replacement and has_supervisor(directory)
        if is_running and not allow_running:
            raise InputError(already_running_message(directory))
        if not (is_running or is_replacement):
            check_not_witness(directory)
        plan = plan_options(directory, options, is_running=is_running)
        try:
            plan, impact = check_plan(directory, plan)
        except InputError as exc:
            # Another command may have just opened the same port. The supervisor stores it before it responds.
            is_shared = is_running and plan.seen.has_other_hosts and has_supervisor(directory)
            if is_shared and observe(directory, options, is_running=True).config != plan.before:
                raise ConflictError(HOST_CONFIG_NAME) from exc
            raise
        confirm_impact(impact, assume_yes=assume_yes)
        if not is_running:
            return plan, launch(directory, plan, rebuild_state=rebuild_state, is_replacement=is_replacement)
        try:
            commit(directory, plan)
        except KeyboardInterrupt:
            print_notes(["interrupted, but the supervisor may still apply the change; check with `status`"])
            raise
        return plan, None

    directory.check_socket_paths()
    if is_replacement:
        # The holder of the change lock may be waiting for this supervisor, so locking could deadlock.
        return attempt()
    if not control.is_listening(directory.control_socket):
        check_file_system(directory.path)
    wait_for_new_supervisor(directory)
    note = "another `up` is changing this cluster; waiting for it to finish"
    with change_lock(directory, lambda: print_notes([note])) if directory.load_config() else nullcontext():
        for _ in range(ATTEMPTS_MAX - 1):
            try:
                return attempt()
            except ConflictError as conflict:
                print_notes([f"{conflict.reason}; planning again"])
                time.sleep(ATTEMPT_INTERVAL_S)
        return attempt()


def has_supervisor(directory: ClusterDirectory) -> bool:
    """Return whether a supervisor is running, and wait until it responds.

    Raises:
        SupervisorError: the supervisor does not respond, or the host runs in another container.
    """
    check_shared(directory, Shared.ALL)
    # Another process may have mistaken the lock file for a leftover, and deleted it.
    if not (is_locked(directory.supervisor_lock_path) or control.is_listening(directory.control_socket)):
        return False
    if config := directory.load_config():
        check_process_versions(directory, config)
    wait_for_supervisor(directory)
    if not directory.config_file.exists():
        raise InputError(already_running_message(directory))
    return True


def plan_options(directory: ClusterDirectory, options: UpOptions, *, is_running: bool) -> Plan:
    """Observe and plan. Raises `InputError` if the options do not describe a valid config."""
    check_options(options)
    if config := directory.load_config():
        check_membership(directory, config, is_joining=bool(options.hosts.join))
    plan = make_plan(options, observe(directory, options, is_running=is_running))
    with _naming_kept_options(plan):
        check_config(plan)
    return plan


def check_plan(directory: ClusterDirectory, plan: Plan) -> tuple[Plan, Impact]:
    """Check a plan on all reachable hosts. Returns the accepted plan and its impact, with all its notes."""
    with _naming_kept_options(plan):
        warnings, impact = check_host(directory, plan), Impact()
    affects_data = plan.result != plan.before or COMPRESSION_SETTING in plan.options.settings
    if plan.seen.joiner or (plan.seen.config and affects_data):
        plan, impact = check_all_hosts(directory, plan)
    return plan, attrs.evolve(impact, notes=[*plan.notes, *plan.kept, *warnings, *impact.notes])


@contextmanager
def _naming_kept_options(plan: Plan) -> Iterator[None]:
    """Add the kept options to the `InputError` of a memory change, because they share the same budget."""
    try:
        yield
    except InputError as exc:
        if plan.options.affects_memory:
            exc.args = (". ".join([exc.reason, *plan.kept]),)
        raise
