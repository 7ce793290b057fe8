"""Count-min sketch, top-k and t-digest commands, which ``cms()``, ``topk()`` and ``tdigest()`` provide."""
# ruff: noqa: N803  some parameters have redis-py's camel-case names

from collections.abc import Iterable
from typing import Any

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import CommandArgs, OneOrMany, flag_args, flatten_args, options
from pycluster.client.commands.builders import request
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument

# `TopKCommands` has a method named `list`, which hides the built-in type in its annotations.
type ExpelledItems[V: (bytes, str)] = list[V | None]
type Flags = list[bool]
type Counts = list[int]
type TopItems = list[Any]


class CountMinCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for count-min sketches, whose estimates are never below the true counts."""

    @command
    def initbydim(self, key: Argument, width: int, depth: int) -> Request[bool]:
        """Create a sketch with ``depth`` rows of ``width`` counters, and return True."""
        return request("CMS.INITBYDIM", key, width, depth, decode=replies.as_bool)

    @command
    def initbyprob(self, key: Argument, error: float, probability: float) -> Request[bool]:
        """Create a sketch, and return True.

        An estimate is too high by more than ``error`` times the total count with at most ``probability``.
        """
        return request("CMS.INITBYPROB", key, error, probability, decode=replies.as_bool)

    @command
    def incrby(self, key: Argument, items: OneOrMany, increments: Iterable[int]) -> Request[list[int]]:
        """Add each increment to the count of its item, and return the new estimates."""
        args = _interleave(items, increments)
        return request("CMS.INCRBY", key, *args, decode=replies.item_results_decoder(int))

    @command
    def query(self, key: Argument, *items: Argument) -> Request[list[int]]:
        """Return the estimated count of each item."""
        return request("CMS.QUERY", key, *items)

    @command
    def merge(
        self, destKey: Argument, numKeys: int, srcKeys: OneOrMany, weights: Iterable[int] = ()
    ) -> Request[bool]:
        """Overwrite ``destKey`` with the weighted sum of ``numKeys`` sketches, and return True.

        All sketches must exist, have the same dimensions and be in one hash slot.
        """
        factors: tuple[int, ...] = tuple(weights)
        args = flatten_args(srcKeys, ("WEIGHTS", *factors) if factors else ())
        return request("CMS.MERGE", destKey, numKeys, *args, decode=replies.as_bool)

    @command
    def info(self, key: Argument) -> Request[dict[str, Any]]:
        """Return the sketch's ``width``, ``depth`` and total ``count``."""
        return request("CMS.INFO", key, decode=replies.as_str_dict)


class TopKCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for top-k sketches, which track the most frequent items."""

    @command
    def reserve(
        self, key: Argument, k: int, width: int = 8, depth: int = 7, decay: float = 0.9
    ) -> Request[bool]:
        """Create a sketch for the ``k`` most frequent items, and return True."""
        return request("TOPK.RESERVE", key, k, width, depth, decay, decode=replies.as_bool)

    @command
    def add(self, key: Argument, *items: Argument) -> Request[ExpelledItems[V]]:
        """Count each item once. The result for each is the item that it expelled from the list, or None."""
        return request("TOPK.ADD", key, *items, decode=replies.item_results_decoder())

    @command
    def incrby(self, key: Argument, items: OneOrMany, increments: Iterable[int]) -> Request[ExpelledItems[V]]:
        """Add each increment to the count of its item. The result is that of :meth:`add`."""
        args = _interleave(items, increments)
        return request("TOPK.INCRBY", key, *args, decode=replies.item_results_decoder())

    @command
    def query(self, key: Argument, *items: Argument) -> Request[Flags]:
        """Return whether each item is among the top k."""
        return request("TOPK.QUERY", key, *items, decode=replies.as_bools)

    @command
    def count(self, key: Argument, *items: Argument) -> Request[Counts]:
        """Return the estimated count of each item, which can be lower than the true count."""
        return request("TOPK.COUNT", key, *items)

    @command
    def list(self, key: Argument, withcount: bool = False) -> Request[TopItems]:
        """Return the top items, most frequent first. With ``withcount``, each is followed by its count."""
        return request("TOPK.LIST", key, *flag_args(withcount=withcount))

    @command
    def info(self, key: Argument) -> Request[dict[str, Any]]:
        """Return the sketch's ``k``, ``width``, ``depth`` and ``decay``."""
        return request("TOPK.INFO", key, decode=_top_k_info)


class TDigestCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for t-digests, which estimate quantiles. Estimates from an empty digest are NaN."""

    @command
    def create(self, key: Argument, compression: int = 100) -> Request[bool]:
        """Create a digest, and return True. A higher ``compression`` trades memory for accuracy."""
        return request("TDIGEST.CREATE", key, "COMPRESSION", compression, decode=replies.as_bool)

    @command
    def reset(self, key: Argument) -> Request[bool]:
        """Remove all observations, and return True."""
        return request("TDIGEST.RESET", key, decode=replies.as_bool)

    @command
    def add(self, key: Argument, values: Iterable[float]) -> Request[bool]:
        """Add observations, and return True."""
        return request("TDIGEST.ADD", key, *flatten_args(values), decode=replies.as_bool)

    @command
    def merge(
        self,
        destination_key: Argument,
        num_keys: int,
        *keys: Argument,
        compression: int | None = None,
        override: bool = False,
    ) -> Request[bool]:
        """Merge ``num_keys`` digests into the destination, and return True. All keys must share a slot.

        With ``override``, the destination's own observations are discarded.
        """
        args = (*keys, *options(compression=compression), *flag_args(override=override))
        return request("TDIGEST.MERGE", destination_key, num_keys, *args, decode=replies.as_bool)

    @command
    def min(self, key: Argument) -> Request[float]:
        """Return the smallest observation."""
        return request("TDIGEST.MIN", key, decode=replies.as_float)

    @command
    def max(self, key: Argument) -> Request[float]:
        """Return the largest observation."""
        return request("TDIGEST.MAX", key, decode=replies.as_float)

    @command
    def quantile(self, key: Argument, quantile: float, *quantiles: float) -> Request[list[float]]:
        """Estimate the value at each quantile, which is between 0 and 1."""
        return request("TDIGEST.QUANTILE", key, quantile, *quantiles, decode=replies.as_floats)

    @command
    def cdf(self, key: Argument, value: float, *values: float) -> Request[list[float]]:
        """Estimate the fraction of observations below each value. Equal observations count half."""
        return request("TDIGEST.CDF", key, value, *values, decode=replies.as_floats)

    @command
    def trimmed_mean(
        self, key: Argument, low_cut_quantile: float, high_cut_quantile: float
    ) -> Request[float]:
        """Estimate the mean of the observations between two quantiles."""
        cuts = low_cut_quantile, high_cut_quantile
        return request("TDIGEST.TRIMMED_MEAN", key, *cuts, decode=replies.as_float)

    @command
    def rank(self, key: Argument, value: float, *values: float) -> Request[list[int]]:
        """Estimate each value's rank: -1 below the smallest observation, and -2 if the digest is empty."""
        return request("TDIGEST.RANK", key, value, *values)

    @command
    def revrank(self, key: Argument, value: float, *values: float) -> Request[list[int]]:
        """Like :meth:`rank`, counting from the largest observation."""
        return request("TDIGEST.REVRANK", key, value, *values)

    @command
    def byrank(self, key: Argument, rank: int, *ranks: int) -> Request[list[float]]:
        """Estimate the value at each rank, where 0 is the smallest observation."""
        return request("TDIGEST.BYRANK", key, rank, *ranks, decode=replies.as_floats)

    @command
    def byrevrank(self, key: Argument, rank: int, *ranks: int) -> Request[list[float]]:
        """Estimate the value at each rank, where 0 is the largest observation."""
        return request("TDIGEST.BYREVRANK", key, rank, *ranks, decode=replies.as_floats)

    @command
    def info(self, key: Argument) -> Request[dict[str, Any]]:
        """Return the digest's parameters and stats, by the server's field names."""
        return request("TDIGEST.INFO", key, decode=replies.as_str_dict)


def _interleave(items: OneOrMany, increments: Iterable[int]) -> CommandArgs:
    return tuple(arg for pair in zip(flatten_args(items), increments, strict=True) for arg in pair)


def _top_k_info(reply: Any) -> dict[str, Any]:
    info = replies.as_str_dict(reply)
    return {**info, "decay": float(info["decay"])}
