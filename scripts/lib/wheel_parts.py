"""Add a CycloneDX SBOM of the compiled-in libraries to a wheel, at the location that PEP 770 specifies.

Usage: python wheel_parts.py WHEEL TARGET
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

CRATES = {
    "crates/engine": ["--features", "python"],
    "crates/relay": [],
    "crates/accelerator": ["--features", "python"],
    "crates/loadgen": ["--features", "python"],
}
"""The crates in the wheel, with their cargo feature flags."""


def linked_libraries(crate: str, features: list[str], target: str) -> set[tuple[str, str, str]]:
    """Return the name, version and licence of every library that a crate links."""
    # Exclude build-only dependencies, except `*-src` packages, which vendor C libraries.
    edges = {"normal,no-proc-macro": "", "normal,build": "-src"}
    found = set()
    for edge, suffix in edges.items():
        args = ["--manifest-path", f"{crate}/Cargo.toml", "--target", target, "--edges", edge, *features]
        format_options = ["--prefix", "none", "--no-dedupe", "--format", "{p}|{l}"]
        tree = subprocess.run(
            ["cargo", "tree", "--locked", *args, *format_options],
            stdout=subprocess.PIPE,
            text=True,
            check=True,
        )
        for line in tree.stdout.splitlines():
            package, _, licence = line.partition("|")
            name, version = package.split()[:2]
            if name.endswith(suffix) and not name.startswith("pycluster-"):
                found.add((name, version.removeprefix("v"), licence.replace("/", " OR ")))
    return found


def bill_of_materials(target: str, crates: Iterable[str] = CRATES) -> dict[str, Any]:
    """Return the SBOM document. Raises `CalledProcessError` if `cargo tree` fails."""
    found = set[tuple[str, str, str]]().union(
        *(linked_libraries(crate, CRATES[crate], target) for crate in crates)
    )
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "components": [
            {
                "type": "library",
                "name": name,
                "version": version,
                "purl": f"pkg:cargo/{name}@{version}",
                "licenses": [{"expression": licence}],
            }
            for name, version, licence in sorted(found)
        ],
    }


def main(wheel: Path, target: str) -> None:
    """Add the SBOM to the wheel."""
    with tempfile.TemporaryDirectory() as folder:
        tool = [sys.executable, "-m", "wheel"]
        subprocess.run([*tool, "unpack", "--dest", folder, wheel], check=True)
        (content,) = Path(folder).iterdir()
        (info,) = content.glob("*.dist-info")
        (info / "sboms").mkdir()
        document = json.dumps(bill_of_materials(target), indent=1)
        (info / "sboms" / "rust.cdx.json").write_text(document + "\n")
        subprocess.run([*tool, "pack", "--dest-dir", wheel.parent, content], check=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
