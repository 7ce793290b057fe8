"""Complete a release wheel: rename its extension modules, and add an SBOM of the compiled-in libraries.

The SBOM is in CycloneDX format, at the location that PEP 770 specifies.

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
EXTENSION_SUFFIX = ".abi3.so"
"""The suffix that Python loads on every platform. setuptools uses the build machine's suffix, such as
`.abi3-x86_64-linux-gnu.so`, which Python ignores on a target with another processor or C library.
"""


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


def rename_extension_modules(folder: Path) -> None:
    """Give every extension module in an unpacked wheel the `EXTENSION_SUFFIX`."""
    for module in list(folder.rglob("*.so")):
        module.rename(module.with_name(module.name.partition(".")[0] + EXTENSION_SUFFIX))


def main(wheel: Path, target: str) -> None:
    """Rewrite the wheel in place."""
    with tempfile.TemporaryDirectory() as folder:
        tool = [sys.executable, "-m", "wheel"]
        subprocess.run([*tool, "unpack", "--dest", folder, wheel], check=True)
        (content,) = Path(folder).iterdir()
        rename_extension_modules(content)
        (info,) = content.glob("*.dist-info")
        (info / "sboms").mkdir()
        document = json.dumps(bill_of_materials(target), indent=1)
        (info / "sboms" / "rust.cdx.json").write_text(document + "\n")
        subprocess.run([*tool, "pack", "--dest-dir", wheel.parent, content], check=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
