"""A Lua script that is sent to each node once and then called by its SHA-1 digest."""

from collections.abc import Sequence
from typing import Any

import attrs

from pycluster.client.commands.scripts import script_request
from pycluster.client.protocol.request import OperationRunner
from pycluster.client.protocol.resp import Argument


@attrs.frozen
class Script:
    """A callable Lua script, returned by ``register_script``. With an async client, await the call.

    Attributes:
        client: The client that runs the script by default.
        script: The Lua source.
    """

    client: OperationRunner
    script: str | bytes

    def __call__(
        self,
        keys: Sequence[Argument] = (),
        args: Sequence[Argument] = (),
        client: OperationRunner | None = None,
    ) -> Any:
        """Run the script and return its result. All keys must be in one slot.

        Args:
            keys: The script's ``KEYS``.
            args: The script's ``ARGV``.
            client: A client or pipeline to use instead of the default client.
        """
        # Compare with None, because an empty pipeline is falsy.
        return (self.client if client is None else client).run(script_request(self.script, keys, args))
