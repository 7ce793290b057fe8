"""`top` on a pseudo-terminal: `q` quits, and every exit restores the terminal."""

import contextlib
import os
import pty
import select
import signal
import subprocess
import termios
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.command_line import COMMAND_TIMEOUT_S, pycluster
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory.layout import ClusterDirectory

pytestmark = pytest.mark.extended

HEADLINE = b" is down "
MAIN_SCREEN, VISIBLE_CURSOR = b"\x1b[?1049l", b"\x1b[?25h"


class Session:
    """A `top` process on its own terminal, for a cluster that is down."""

    def __init__(self, stack: contextlib.ExitStack, path: Path, *, stdin: int | None) -> None:
        self.keyboard, self.terminal = pty.openpty()
        stack.callback(os.close, self.keyboard)
        stack.callback(os.close, self.terminal)
        self.initial_mode = termios.tcgetattr(self.terminal)
        self.process = stack.enter_context(
            subprocess.Popen(
                [*pycluster(), "top", "--interval", "0.1", "--dir", str(path)],
                stdin=self.terminal if stdin is None else stdin,
                stdout=self.terminal,
                stderr=self.terminal,
                env={**os.environ, "TERM": "xterm"},
                # The kernel discards SIGTSTP in an orphaned process group, and pytest's group may be one.
                process_group=0,
            )
        )
        stack.callback(self.process.kill)

    def expect(self, *texts: bytes) -> None:
        """Read output until all `texts` have appeared."""
        output = b""
        while not all(text in output for text in texts):
            assert select.select([self.keyboard], [], [], COMMAND_TIMEOUT_S)[0], output
            output += os.read(self.keyboard, 65_536)

    def is_restored(self) -> bool:
        return termios.tcgetattr(self.terminal) == self.initial_mode

    def expect_exit(self, status: int = 0) -> None:
        self.expect(MAIN_SCREEN, VISIBLE_CURSOR)
        assert self.process.wait(COMMAND_TIMEOUT_S) == status
        assert self.is_restored()


@contextlib.contextmanager
def running_top(path: Path, *, stdin: int | None = None) -> Iterator[Session]:
    ClusterDirectory(path).write_config(
        UpOptions(nodes=1, replicas=0, port=find_free_port_range(1)).new_config()
    )
    with contextlib.ExitStack() as stack:
        session = Session(stack, path, stdin=stdin)
        session.expect(HEADLINE)
        yield session


def test_q_quits_after_suspend_and_resume(tmp_path: Path) -> None:
    with running_top(tmp_path) as top:
        os.write(top.keyboard, b"x\n")
        top.process.send_signal(signal.SIGTSTP)
        top.expect(MAIN_SCREEN, VISIBLE_CURSOR)
        assert os.WIFSTOPPED(os.waitpid(top.process.pid, os.WUNTRACED)[1])
        assert top.is_restored()
        top.process.send_signal(signal.SIGCONT)
        wait_until(lambda: not top.is_restored(), "cbreak mode")
        os.write(top.keyboard, b"q")
        top.expect_exit()


@pytest.mark.parametrize("signum", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT])
def test_signal_restores_the_terminal(tmp_path: Path, signum: signal.Signals) -> None:
    with running_top(tmp_path) as top:
        assert not top.is_restored()
        top.process.send_signal(signum)
        top.expect_exit()


def test_error_restores_the_terminal(tmp_path: Path) -> None:
    with running_top(tmp_path) as top:
        ClusterDirectory(tmp_path).config_file.write_text("damaged")
        top.expect(MAIN_SCREEN, VISIBLE_CURSOR, b"pycluster: ")
        assert top.process.wait(COMMAND_TIMEOUT_S) != 0
        assert top.is_restored()


def test_non_terminal_stdin_is_ignored(tmp_path: Path) -> None:
    with running_top(tmp_path, stdin=subprocess.DEVNULL) as top:
        for _refresh in range(3):
            top.expect(HEADLINE)
        assert top.is_restored()
        top.process.terminate()
        top.expect_exit()
