"""Generators for PUBLISH, SPUBLISH and PUBSUB.

Sequences count replies, so subscriptions are tested in test_pubsub.py.
"""

from collections.abc import Mapping

from differential.values import Arguments, Commands, command, globs, keys, keyword, maybe, options, values

channels: Arguments = keys

COMMANDS: Mapping[str, Commands] = {
    "PUBLISH": command(b"PUBLISH", channels, values),
    "SPUBLISH": command(b"SPUBLISH", channels, values),
    "PUBSUB CHANNELS": command(b"PUBSUB", keyword(b"CHANNELS"), maybe(globs), maybe(globs)),
    "PUBSUB NUMPAT": command(b"PUBSUB", keyword(b"NUMPAT"), maybe(globs)),
    "PUBSUB NUMSUB": command(b"PUBSUB", keyword(b"NUMSUB"), options(command(channels))),
    "PUBSUB SHARDCHANNELS": command(b"PUBSUB", keyword(b"SHARDCHANNELS"), maybe(globs), maybe(globs)),
    "PUBSUB SHARDNUMSUB": command(b"PUBSUB", keyword(b"SHARDNUMSUB"), options(command(channels))),
}
