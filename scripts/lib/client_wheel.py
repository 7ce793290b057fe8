"""Build the client's native wheel from its pure wheel and the accelerator in a wheel of the full package.

Usage: python client_wheel.py PURE_WHEEL FULL_WHEEL TARGET

The new wheel is written to the folder of the full wheel, whose tags it inherits.
"""

import base64
import hashlib
import json
import stat
import sys
from pathlib import Path
from typing import Final
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

from wheel_parts import EXTENSION_SUFFIX, bill_of_materials

ACCELERATOR: Final = f"pycluster/client/protocol/accelerator/_native{EXTENSION_SUFFIX}"
NOTICES: Final = "THIRD-PARTY-NOTICES.txt"


def record_line(name: str, content: bytes) -> str:
    """Return a file's line in `RECORD`."""
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=")
    return f"{name},sha256={digest.decode()},{len(content)}\n"


def main(pure_path: Path, full_path: Path, target: str) -> None:
    """Write the native wheel. Raises KeyError if the versions differ or the accelerator is missing."""
    _, version, tags = full_path.name.split("-", 2)
    info, full_info = f"pycluster_client-{version}.dist-info", f"pycluster-{version}.dist-info"
    with ZipFile(pure_path) as pure, ZipFile(full_path) as full:
        date_time = pure.getinfo(f"{info}/RECORD").date_time
        files = {f"pycluster_client/{ACCELERATOR}": full.read(ACCELERATOR)}
        files |= {name: pure.read(name) for name in pure.namelist() if name != f"{info}/RECORD"}
        files |= {
            f"{info}/{name}": full.read(f"{full_info}/{name}") for name in ("WHEEL", f"licenses/{NOTICES}")
        }
    licence = b"License-File: LICENSE\n"
    files[f"{info}/METADATA"] = files[f"{info}/METADATA"].replace(
        licence, licence + f"License-File: {NOTICES}\n".encode()
    )
    sbom = json.dumps(bill_of_materials(target, ["crates/accelerator"]), indent=1)
    files[f"{info}/sboms/rust.cdx.json"] = f"{sbom}\n".encode()
    record = "".join(record_line(name, content) for name, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    with ZipFile(full_path.with_name(f"pycluster_client-{version}-{tags}"), "w") as native:
        for name, content in files.items():
            entry = ZipInfo(name, date_time)
            entry.external_attr = (stat.S_IFREG | 0o644) << 16
            native.writestr(entry, content, ZIP_DEFLATED, 9)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3])
