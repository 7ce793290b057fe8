"""A Lua script that is sent to each node once, and called by its digest after that."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import attrs

from pycluster.client.commands.scripts import by_digest
from pycluster.client.protocol.request import Target
from pycluster.client.protocol.resp import Argument


@attrs.frozen
class Script:
    """A Lua script from ``register_script``, which can be called. For an async client, await the call.

    Attributes:
        client: Executes it.
        script: Its source.
    """

    client: Target
    script: str | bytes

    def __call__(
        self, keys: Sequence[Argument] = (), args: Sequence[Argument] = (), client: Target | None = None
    ) -> Any:
        """Run the script; its keys have to be in one slot.

        Args:
            keys: KEYS in the script.
            args: ARGV in the script.
            client: Another client, or a pipeline.
        """
        # An empty pipeline is false.
        return (self.client if client is None else client).run(by_digest(self.script, keys, args))
