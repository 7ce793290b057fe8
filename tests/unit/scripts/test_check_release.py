"""The release check, with stand-ins for its stages and for the scripts that they run."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.waiting import wait_until

from pycluster.chaos.matrix.events import EVENTS
from pycluster.chaos.matrix.selection import Selection

COMMIT = "git -c user.name=a -c user.email=a@example.com commit --quiet --allow-empty --message change"


@pytest.fixture
def check(checkout, tools, program, run):
    """A function that runs the check with two stages. `second` is the shell code of the second stage."""
    (tools / "git").symlink_to(shutil.which("git") or pytest.skip("git is not installed"))
    (tools / "python3").symlink_to(os.path.realpath(sys.executable))
    stages = 'case "$1" in --list) echo first second ;; second) eval "$SECOND" ;; esac'
    program(checkout / "scripts/lib/release-stage", stages)
    (checkout / ".gitignore").write_text("/build/\n/scripts/\n")
    program(checkout / "scripts/commit", f'cd "{checkout}" && git init --quiet && git add . && {COMMIT}')
    run("commit").check_returncode()

    def run_check(*args, second=""):
        """Return the exit status and the stages that ran."""
        result = run("check-release", *args, SECOND=second)
        return result.returncode, [each for each in ("first", "second") if f"=== {each}" in result.stdout]

    return run_check


def test_check_resumes_with_the_stages_that_have_not_passed(check):
    assert check("--status") == (1, [])
    assert check(second="exit 3") == (1, ["first", "second"])
    assert check() == (0, ["second"])
    assert check() == (0, [])
    assert check("first") == (0, ["first"])
    assert check("third") == (2, [])


def test_pass_is_valid_only_for_its_commit_without_changes(check, checkout, run):
    assert check() == (0, ["first", "second"])
    (checkout / "untracked").touch()
    assert check() == (1, [])
    run("commit").check_returncode()
    assert check("--status") == (1, [])
    assert check() == (0, ["first", "second"])


def test_skipped_interrupted_or_disturbed_stage_does_not_pass(check, checkout):
    for code, expected in (
        ("echo '9 passed, 0 violated, 0 skipped'", "passed"),
        ("kill -KILL $PPID", "unfinished"),
        ("echo 'skipped 3 cells: needs root'", "skipped"),
        ("echo 'pycluster: skipped: no compiler' >&2", "skipped"),
        ("echo 'SKIPPED [1] a.py:1: nodes of the old version cannot be upgraded online'", "skipped"),
        ("echo 'SKIPPED [1] a.py:1: nodes of the old version can be upgraded online'", "passed"),
        (COMMIT, "invalid"),
        ("echo >>setup.py", "invalid"),
    ):
        status, _ = check("second", second=code)
        record = json.loads((checkout / "build/release-check/second.json").read_text())
        assert (status == 0, record["result"].partition(",")[0]) == (expected == "passed", expected), code


def test_second_check_in_the_same_checkout_is_refused(check):
    nested = "scripts/check-release first 2>&1 | grep 'another release check'"
    assert check("second", second=nested) == (0, ["second"])


def test_stages_do_not_inherit_the_options_of_the_tests(check, run):
    result = run("check-release", SECOND="! env | grep TEST_ALL=[0]", PYCLUSTER_TEST_ALL="0")
    assert result.returncode == 0, result.stdout


def test_termination_stops_a_command_in_its_own_process_group(check, checkout, tools):
    command = "timeout 300 bash -c 'echo $$ >pid; exec tail -f /dev/null'; true"
    variables = {"PATH": str(tools), "SECOND": command}
    with subprocess.Popen([checkout / "scripts/check-release", "second"], env=variables) as process:
        pid_file = checkout / "pid"
        wait_until(lambda: pid_file.exists() and bool(pid_file.read_text()), "the stage to start")
        process.terminate()
    assert process.returncode == 1
    wait_until(lambda: not Path("/proc", pid_file.read_text().strip()).exists(), "the command to exit")


def test_second_signal_kills_a_stage_that_ignores_the_first(check, checkout, tools):
    command = "trap 'echo >interrupted' INT; echo $$ >pid; while true; do tail -f /dev/null & wait; done"
    variables = {"PATH": str(tools), "SECOND": command}
    with subprocess.Popen([checkout / "scripts/check-release", "second"], env=variables) as process:
        pid_file = checkout / "pid"
        wait_until(lambda: pid_file.exists() and bool(pid_file.read_text()), "the stage to start")
        process.terminate()
        wait_until((checkout / "interrupted").exists, "the stage to be interrupted")
        process.terminate()
    assert process.returncode == 1
    assert not Path("/proc", pid_file.read_text().strip()).exists()


def test_signal_at_the_start_of_a_stage_does_not_orphan_it(check, checkout):
    # On a busy machine, this signal arrives while the check is still starting the stage.
    assert check("second", second="echo $$ >pid; kill $PPID; exec tail -f /dev/null") == (1, ["second"])
    assert not Path("/proc", (checkout / "pid").read_text().strip()).exists()


def test_matrix_stages_run_every_event_once(checkout, tools, program):
    # A stand-in for the module, which is slow to import.
    module = checkout / "pycluster/chaos/matrix/events.py"
    module.parent.mkdir(parents=True)
    module.write_text(f"EVENTS = {list(EVENTS)}")
    python = program("python", f'exec "{sys.executable}" -ES "$@"')
    (checkout / "scripts/lib/venv.sh").write_text(f"python='{python}'; ensure_venv() {{ true; }}")
    program("id", "echo 0")
    program(checkout / "scripts/chaos", 'echo "$3"')

    def run_stage(name):
        variables = {"PATH": f"{tools}:{os.environ['PATH']}", "PYCLUSTER_POSTGRES": "unused"}
        argv = [checkout / "scripts/lib/release-stage", name]
        return subprocess.check_output(argv, env=variables, text=True)

    parts = [run_stage(name) for name in run_stage("--list").split() if name.startswith("matrix-")]
    assert [event for part in parts for event in Selection.parse("", "", part).events] == list(EVENTS)
