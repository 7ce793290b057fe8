"""Random writes to every data type, with TTLs of about a second that pass or are renewed."""

import random
from collections.abc import Iterator, Mapping
from string import Template

from pycluster.client import Cluster, ResponseError

SHORT_TTL_MS_MIN, SHORT_TTL_MS_MAX, LONG_TTL_MS = 20, 1_500, 60_000
TAG_COUNT, ACTIVE_TAG_COUNT, BATCHES_PER_TAG = 32, 2, 8
"""The writes move through the hash tags in turn, so that they do not immediately overwrite a difference."""
KINDS_PER_BATCH, WRITES_PER_KIND = 4, 4
SESSION_COUNT, SESSION_RENEWALS = 200, 10

_SCRIPTS = {
    "renew_lock": "if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('PEXPIRE', KEYS[1], ARGV[2]) end",
    "store_ttl": "redis.call('SET', KEYS[2], redis.call('PTTL', KEYS[1]), 'PX', ARGV[1])",
    "move_random": "redis.call('SADD', KEYS[2], redis.call('SPOP', KEYS[1]) or redis.call('TIME')[2])",
}

WRITES: Mapping[str, tuple[str, ...]] = {
    "string": (
        *("APPEND $key $member", "SET $key $number PX $ttl", "SET $key $member XX KEEPTTL"),
        *("SETRANGE $key $digit $member", "GETEX $key PX $ttl", "GETDEL $key", "SETNX $key $member"),
        *("MSET $key $number $other $member", "MSETNX $key 1 $other 2", "MSETEX 2 $key 1 $other 2 PX $ttl"),
    ),
    "bitmap": ("SETBIT $key $number 1", "BITOP XOR $key $key $other", "BITFIELD $key INCRBY u8 0 $digit"),
    "counter": ("INCRBY $key $number", "INCRBYFLOAT $key 2", "EVAL $store_ttl 2 $key $other $ttl"),
    "lock": (
        *("SET $key $digit NX PX $ttl", "GETORLOCK $other $digit $ttl", "DELIFEQ $key $digit"),
        "EVAL $renew_lock 1 $key $digit $ttl",
    ),
    "list": (
        *("RPUSH $key $member $number", "LPUSHX $other $member", "LMOVE $key $other LEFT RIGHT"),
        *("LMPOP 2 $other $key LEFT", "LTRIM $key -9 -1", "LREM $key 1 $member"),
        "SORT $key ALPHA STORE $other",
    ),
    "set": (
        *("SADD $key $digit $number", "SADD $key $member", "SPOP $key 2", "SMOVE $key $other $digit"),
        *("SUNIONSTORE $key $key $other", "SDIFFSTORE $other $key $other", "EVAL $move_random 2 $key $other"),
    ),
    "zset": (
        *("ZINCRBY $key 0.1 $member", "ZADD $key GT $number $member", "ZMPOP 2 $other $key MIN"),
        *("ZUNIONSTORE $key 2 $key $other", "ZRANGESTORE $other $key 0 2", "GEOADD $key $digit 1.5 $member"),
    ),
    "hash": (
        *("HSETEX $key PX $ttl FIELDS 1 $member $number", "HSET $key $member $number"),
        *("HINCRBY $key $member 1", "HINCRBYFLOAT $key $member 2", "HSETNX $key $member 1"),
        *("HPEXPIRE $key $ttl FIELDS 2 m1 $member", "HPEXPIRE $key $ttl GT FIELDS 1 $member"),
        *("HPERSIST $key FIELDS 1 $member", "HGETEX $key PX $ttl FIELDS 1 $member", "HDEL $key $member"),
        *("HSETEX $key KEEPTTL FIELDS 1 $member 1", "HSETEX $key FNX PX $ttl FIELDS 1 $member 1"),
        *("HGETDEL $key FIELDS 1 $member", "HGETALL $key"),
    ),
    "stream": (
        *("XADD $key MAXLEN ~ 20 * $member $number", "XTRIM $key MAXLEN $digit"),
        *("XREADGROUP GROUP g $member COUNT 2 STREAMS $key >", "XREADGROUP GROUP g $member STREAMS $key 0"),
        *("XREADGROUP GROUP g $member NOACK STREAMS $key >", "XAUTOCLAIM $key g $member $number 0"),
        *("XGROUP DELCONSUMER $key g $member", "XADD $key IDMP producer $digit * field 1"),
    ),
    "json": (
        *('JSON.SET $key $$ {"n":$number,"a":[]} NX', "JSON.NUMINCRBY $key $$.n 0.1"),
        *("JSON.ARRAPPEND $key $$.a $digit", 'JSON.MERGE $key $$ {"$member":1}', "JSON.DEL $key $$.$member"),
    ),
    "hyperloglog": ("PFADD $key $number", "PFCOUNT $key", "PFMERGE $key $other"),
    "bloom": ("BF.ADD $key $number",),
    "cuckoo": ("CF.INSERT $key CAPACITY 16 ITEMS $number $digit", "CF.DEL $key $digit"),
    "count-min": ("CMS.INCRBY $key $member $number", "CMS.MERGE $key 1 $other"),
    "top-k": ("TOPK.ADD $key $member $number",),
    "t-digest": (
        "TDIGEST.ADD $key $number $digit",
        "TDIGEST.QUANTILE $key 0.5",
        "TDIGEST.MERGE $other 1 $key",
    ),
    "vectors": ("VADD $key VALUES 2 $number $digit $member", "VREM $key $member"),
}
"""The command templates for each kind of key. The first always runs, and the others are chosen at random."""
SETUP = {
    "stream": "XGROUP CREATE $key g 0 MKSTREAM",
    "count-min": "CMS.INITBYDIM $key 8 2",
    "top-k": "TOPK.RESERVE $key 3 4 2 0.9",
    "t-digest": "TDIGEST.CREATE $key COMPRESSION 10",
}
KEY_WRITES = (
    *("PEXPIRE $key $ttl", "PEXPIRE $key $ttl GT", "PEXPIRE $other $long_ttl", "PEXPIRE $key $long_ttl"),
    *("PERSIST $key", "COPY $key $other", "RENAME $key $other", "RENAMENX $key $other", "UNLINK $other"),
    "COPY $key $key DB 1 REPLACE",
)
_SESSION_LIFE = (
    ("SET $key $number PX $ttl", "HSETEX $other PX $ttl FIELDS 1 f $number"),
    *[("PEXPIRE $key $ttl", "HPEXPIRE $other $ttl FIELDS 1 f")] * SESSION_RENEWALS,
    ("PEXPIRE $key $long_ttl", "HPEXPIRE $other $long_ttl FIELDS 1 f"),
)
"""The commands for a session's key and hash field in consecutive batches."""


class ExpiringWrites:
    """A seeded source of writes to a bounded set of keys that start with ``prefix``.

    The client sends the writes that are not idempotent with ``ONCE`` tokens.

    Attributes:
        succeeded: The templates that have run without an error at least once.
    """

    def __init__(self, client: Cluster[str], prefix: str, rng: random.Random) -> None:
        self.succeeded: set[str] = set()
        self._client, self._prefix, self._rng = client, prefix, rng
        self._batch_count = 0

    def create_indexes(self) -> None:
        """Index the hashes and the JSON documents. Raises `ClusterError`."""
        for kind, field in (("hash", "m1"), ("json", "$.n")):
            name = f"{self._prefix}{kind}"
            schema = ("SCHEMA", field, "AS", "n", "NUMERIC")
            self._client.execute("FT.CREATE", name, "ON", kind.upper(), "PREFIX", 1, name, *schema)

    def write_batch(self) -> None:
        """Send one pipeline. Raises `ClusterError`, except for errors such as a missing or existing key."""
        self._batch_count += 1
        commands = [*self._session_commands()]
        for kind in self._rng.sample([*WRITES], KINDS_PER_BATCH):
            commands += self._commands(kind)
        pipeline = self._client.pipeline(raise_on_error=False)
        for _template, args in commands:
            pipeline.queue(*args)
        for index, reply in enumerate(pipeline.execute()):
            if not isinstance(reply, Exception):
                self.succeeded.add(commands[index][0])
            # The first command is valid in any state, so no error of it is expected.
            elif index == 0 or type(reply) is not ResponseError:
                raise reply

    def _session_commands(self) -> Iterator[tuple[str, list[str]]]:
        """Create a session, and renew the recent ones. The last renewal lasts until the comparison."""
        for age, templates in enumerate(_SESSION_LIFE):
            number = (self._batch_count - age) % SESSION_COUNT
            keys = (f"{self._prefix}session:{number}", f"{self._prefix}fields:{number}")
            yield from (self._expand(each, *keys) for each in templates)

    def _commands(self, kind: str) -> list[tuple[str, list[str]]]:
        rng = self._rng
        tag = (self._batch_count // BATCHES_PER_TAG + rng.randrange(ACTIVE_TAG_COUNT)) % TAG_COUNT
        keys = [f"{self._prefix}{kind}:{{{tag}}}:{suffix}" for suffix in rng.sample("ab", 2)]
        templates = [SETUP[kind]] if kind in SETUP else []
        templates += [WRITES[kind][0], *rng.choices(WRITES[kind], k=WRITES_PER_KIND - 1)]
        templates += ["PEXPIRE $key $ttl NX", rng.choice(KEY_WRITES)]
        return [self._expand(each, *keys) for each in templates]

    def _expand(self, template: str, key: str, other: str) -> tuple[str, list[str]]:
        values = {
            **_SCRIPTS,
            "key": key,
            "other": other,
            "ttl": self._rng.randint(SHORT_TTL_MS_MIN, SHORT_TTL_MS_MAX),
            "long_ttl": LONG_TTL_MS,
            "number": self._rng.randint(1, 500),
            "digit": self._rng.randint(1, 4),
            "member": f"m{self._rng.randint(1, 5)}",
        }
        return template, [Template(word).substitute(values) for word in template.split()]
