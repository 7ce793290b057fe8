"""``repr`` and pickle support for clients."""

from functools import partial
from typing import Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.options import ClientOptions

_INIT_OPTION_NAMES: Final = tuple(field.name for field in attrs.fields(ClientOptions) if field.init)


class PicklableClient:
    """Base class that gives both clients their ``repr`` and makes them picklable.

    A pickled client contains only its seeds and settings, including the password. The unpickled copy opens
    its own connections, so a client can be passed to processes that are spawned rather than forked.
    """

    options: ClientOptions
    _seeds: tuple[Address, ...]

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {','.join(map(str, self._seeds))}>"

    def __reduce__(self) -> tuple[Any, ...]:
        client_class: Any = type(self)
        settings = {name: getattr(self.options, name) for name in _INIT_OPTION_NAMES}
        return partial(client_class, None, seeds=self._seeds, **settings), ()
