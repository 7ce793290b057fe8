from pathlib import Path

import pytest

from pycluster.bench.browser import launch_browser
from pycluster.bench.errors import BenchError


def test_browser_exit_raises_with_its_stderr(tmp_path: Path) -> None:
    program = tmp_path / "chromium"
    program.write_text("#!/bin/sh\necho a library is missing >&2\n")
    program.chmod(0o755)
    with launch_browser(str(program)) as browser, pytest.raises(BenchError, match="a library is missing"):
        browser.call("Browser.getVersion")
