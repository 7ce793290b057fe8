"""Provides the codec for a decorated function's present code and classes."""

import sys
from collections.abc import Callable
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.code_digest import function_digest, own_function
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.values.annotations import depends_on_receiver, receiver_class, return_type
from pycluster.client.patterns.values.classes import AnnotatedClasses
from pycluster.client.patterns.values.envelope import NO_CODE_DIGEST
from pycluster.client.patterns.values.layouts import refusal_reason
from pycluster.client.patterns.values.library_types import qualified_name
from pycluster.client.patterns.values.refusals import remedy_for
from pycluster.client.patterns.values.results import STATE_CODES, ResultCodec
from pycluster.client.patterns.values.serializers import Serializer

RECEIVER_CLASSES_MAX: Final = 64
"""Maximum number of receiver classes for which a cached method memoizes its codec."""


class FunctionResults:
    """Provides the codec of a decorated function. The first call evaluates the annotation.

    Attributes:
        depends_on_receiver: Whether the codec may depend on the first argument's class, as with ``Self``.
        codec: The codec of all calls, once it is known, unless a reload can outdate it.
    """

    def __init__(self, function: Callable[..., Any], serializer: Serializer, policy: Policy) -> None:
        self._function, self._serializer, self._version = function, serializer, policy.version
        self._own = own_function(function) if policy.compare_code else None
        self._code = self._own and self._own.__code__
        self._codecs: dict[type | None, ResultCodec] = {}
        self.depends_on_receiver = True
        self.codec: ResultCodec | None = None

    def codec_for(self, args: tuple[Any, ...]) -> ResultCodec:
        """Return the codec for a call with these positional arguments.

        Raises:
            UsageError: the annotation requires a class that the serializer can never store.
        """
        codec = self._codecs.get(receiver_class(args[0]) if self.depends_on_receiver and args else None)
        if codec is not None and codec.is_current() and (self._own and self._own.__code__) is self._code:
            return codec
        return self._new_codec(args)

    def _new_codec(self, args: tuple[Any, ...]) -> ResultCodec:
        function, code = self._function, self._own and self._own.__code__
        if self._serializer.code[0] in STATE_CODES:
            for kind in AnnotatedClasses(return_type(function)).unsupported:
                raise UsageError(
                    f"{function} returns {qualified_name(kind)}, which {refusal_reason(kind)}; "
                    f"{remedy_for(kind)}"
                )
        self.depends_on_receiver = depends_on_receiver(function)
        receiver = receiver_class(args[0]) if self.depends_on_receiver and args else None
        digest = NO_CODE_DIGEST if self._own is None else function_digest(self._own).encode()
        codec = ResultCodec(return_type(function, receiver), self._version, digest)
        if code is not self._code or len(self._codecs) >= RECEIVER_CLASSES_MAX:
            self._codecs.clear()
        self._codecs[receiver], self._code = codec, code
        # IPython's `%autoreload` replaces the code of existing functions.
        if not (self.depends_on_receiver or codec.bindings or "IPython" in sys.modules):
            self.codec = codec
        return codec
