"""Builds a simulated next version of pycluster in an importable folder."""

import shutil
from pathlib import Path

from pycluster.runtime import release

NEXT = "99.0"
PACKAGES = ("bus", "cluster", "files", "node", "runtime", "supervisor")

MESSAGE = """

@message_class
@attrs.frozen(kw_only=True)
class Greeting:
    wire_name = "Greeting"

    text: str = "hello"
"""


def make_next_version(folder: Path) -> None:
    """Copy this version to `folder`, adding a field to the host record and a new host-to-host message."""
    sources = Path(release.__file__).parents[1]
    package = folder / "pycluster"
    for name in PACKAGES:
        ignored = shutil.ignore_patterns("__pycache__", "engine", "*.so")
        shutil.copytree(sources / name, package / name, ignore=ignored)
    for engine in (sources / "node").glob("*.so"):
        (package / "node" / engine.name).symlink_to(engine.resolve())
    facts = folder / f"pycluster-{NEXT}.dist-info" / "METADATA"
    facts.parent.mkdir()
    facts.write_text(f"Metadata-Version: 2.1\nName: pycluster\nVersion: {NEXT}\n")

    cluster_map = package / "cluster/map/cluster_map.py"
    _edit(cluster_map, "    is_fenced: bool = False\n", '    zone: str = "north"\n')
    _edit(package / "cluster/messages/versions.py", "import LATER\n", MESSAGE)
    links = package / "bus/peers/links.py"
    _edit(links, "import PeerQueue\n", "from pycluster.cluster.messages.versions import Greeting\n")
    _edit(
        links,
        "        link.wakeup.set()\n",
        "        link.queue.put(Greeting(), now_ms=clock.monotonic_ms())\n",
    )


def _edit(file: Path, behind: str, added: str) -> None:
    """Insert `added` into a file after the text `behind`, which must occur exactly once."""
    before, found, after = file.read_text().partition(behind)
    assert found, f"{file.name} no longer contains {behind!r}"
    assert behind not in after, f"{file.name} contains {behind!r} more than once"
    file.write_text(before + behind + added + after)
