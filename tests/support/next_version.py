"""Builds a simulated next version of pycluster in an importable folder."""

import shutil
from pathlib import Path

from pycluster.runtime.lifecycle import release

NEXT_VERSION = "99.0"
PACKAGES = ("bus", "cli", "cluster", "shared_state", "node", "runtime", "supervisor")

MESSAGE = """

@message_class
@attrs.frozen(kw_only=True)
class Greeting:
    wire_name = "Greeting"

    text: str = "hello"
"""


def make_next_version(folder: Path) -> None:
    """Copy this version to `folder`, adding a field to the host record and a new host-to-host message."""
    sources = Path(release.__file__).parents[2]
    package = folder / "pycluster"
    for name in PACKAGES:
        ignored = shutil.ignore_patterns("__pycache__", "*.so")
        shutil.copytree(sources / name, package / name, ignore=ignored)
    shutil.copy(sources / "package/__init__.py", package)
    for engine in (sources / "node").glob("*.so"):
        (package / "node" / engine.name).symlink_to(engine.resolve())
    metadata = folder / f"pycluster-{NEXT_VERSION}.dist-info" / "METADATA"
    metadata.parent.mkdir()
    metadata.write_text(f"Metadata-Version: 2.1\nName: pycluster\nVersion: {NEXT_VERSION}\n")

    cluster_map = package / "cluster/map/cluster_map.py"
    _insert_after(cluster_map, "    is_fenced: bool = False\n", '    zone: str = "north"\n')
    _insert_after(package / "cluster/messages/versions.py", "import LATER\n", MESSAGE)
    links = package / "bus/peers/links.py"
    _insert_after(links, "import PeerQueue\n", "from pycluster.cluster.messages.versions import Greeting\n")
    _insert_after(
        links,
        "        link.wakeup.set()\n",
        "        link.queue.put(Greeting(), now_ms=clock.monotonic_ms())\n",
    )


def _insert_after(file: Path, anchor: str, added: str) -> None:
    """Insert `added` into a file after the text `anchor`, which must occur exactly once."""
    before, found, after = file.read_text().partition(anchor)
    assert found, f"{file.name} no longer contains {anchor!r}"
    assert anchor not in after, f"{file.name} contains {anchor!r} more than once"
    file.write_text(before + anchor + added + after)
