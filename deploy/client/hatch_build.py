"""Adds the client's sources from the repository. Symbolic links would not survive a clone on Windows."""

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

PACKAGE = "pycluster_client/pycluster"


class ClientSources(BuildHookInterface):
    """Includes the files that match the `sources` patterns in `pyproject.toml`."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        project = Path(self.root)
        is_source_distribution = (project / "PKG-INFO").exists()
        origin = project / PACKAGE if is_source_distribution else project.parent.parent
        for pattern in self.config["sources"]:
            files = sorted(origin.glob(pattern))
            if not files:
                raise FileNotFoundError(
                    f"{origin / pattern} is missing: build pycluster-client in a complete pycluster checkout"
                )
            for file in files:
                build_data["force_include"][str(file)] = f"{PACKAGE}/{file.relative_to(origin).as_posix()}"
