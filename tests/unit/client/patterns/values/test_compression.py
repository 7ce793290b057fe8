"""A large value is compressed only if a sample of it shrinks."""

import random
from compression import zstd
from unittest import mock

from pycluster.client.patterns.values.compression import SAMPLE_ABOVE_BYTES, compress, decompress

NOISE = random.Random(0).randbytes(4 * SAMPLE_ABOVE_BYTES)


def test_incompressible_value_is_only_sampled() -> None:
    with mock.patch.object(zstd, "compress", wraps=zstd.compress) as spy:
        assert compress(NOISE) is None
    assert sum(len(call.args[0]) for call in spy.call_args_list) < len(NOISE) // 10


def test_sample_covers_the_whole_value() -> None:
    data = NOISE + b"text " * len(NOISE)
    assert decompress(compress(data) or b"") == data
