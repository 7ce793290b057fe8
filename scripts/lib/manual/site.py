"""Builds and serves the site with Zensical, in ``build/manual``."""

import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Final

from manual import CHECKOUT, ManualError, staging

FOLDER: Final = CHECKOUT / "build/manual"
MERMAID_PACKAGE: Final = "mermaid@12.4.1"
"""Keep the major version equal to the one that the theme would load from its CDN."""
MERMAID_COPY: Final = FOLDER / f"{MERMAID_PACKAGE}.js"
DOWNLOAD_TIMEOUT_S: Final = 60
POLL_INTERVAL_S: Final = 0.5
# Zensical ends a failed build with an exception, whose traceback would hide the warnings before it.
_ZENSICAL: Final = (sys.executable, "-c", "import sys, zensical.main as m; sys.tracebacklimit = 0; m.cli()")


def build() -> None:
    """Build the site in strict mode. Raises `ManualError` on any warning."""
    _stage()
    if subprocess.run([*_ZENSICAL, "build", "--clean", "--strict"], cwd=FOLDER, check=False).returncode:
        raise ManualError("the site has the problems listed above; their paths are relative to docs/")


def serve(address: str) -> None:
    """Serve the site until Ctrl-C or SIGTERM, and pass changes in ``docs/`` on to the server."""
    _stage()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with subprocess.Popen([*_ZENSICAL, "serve", "--dev-addr", address], cwd=FOLDER) as server:
        try:
            _restage_until_exit(server)
        finally:
            server.terminate()
    if server.returncode:
        raise ManualError(f"cannot serve on {address}")


def fetch_mermaid() -> None:
    """Download Mermaid with npm once, so that the site needs no other server. A failure is only reported."""
    if MERMAID_COPY.exists():
        return
    FOLDER.mkdir(parents=True, exist_ok=True)
    try:
        with tempfile.TemporaryDirectory(dir=FOLDER) as temporary:
            command = ["npm", "pack", "--silent", MERMAID_PACKAGE]
            name = subprocess.check_output(command, cwd=temporary, text=True, timeout=DOWNLOAD_TIMEOUT_S)
            with tarfile.open(Path(temporary, name.strip())) as archive:
                script = archive.extractfile("package/dist/mermaid.min.js")
                assert script is not None
                MERMAID_COPY.write_bytes(script.read())
    except (OSError, subprocess.SubprocessError) as exc:
        print(
            f"scripts/docs: browsers will load Mermaid from a CDN, because npm failed: {exc}", file=sys.stderr
        )


def _restage_until_exit(server: subprocess.Popen[bytes]) -> None:
    reported = ""
    while True:
        try:
            server.wait(POLL_INTERVAL_S)
            return
        except subprocess.TimeoutExpired:
            error = ""
        try:
            _stage()
        except (ManualError, OSError) as exc:
            error = str(exc)
        if error and error != reported:
            print(f"scripts/docs: {error}", file=sys.stderr)
        reported = error


def _stage() -> None:
    files = staging.collect(CHECKOUT, mermaid=MERMAID_COPY if MERMAID_COPY.exists() else None)
    staging.write(files, FOLDER / "docs")
    source, copy = CHECKOUT / "docs/zensical.toml", FOLDER / "zensical.toml"
    if not copy.exists() or copy.read_bytes() != source.read_bytes():
        shutil.copyfile(source, copy)
