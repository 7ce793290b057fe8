"""Generators for ACL commands: users, their rules, and queries about them."""

from collections.abc import Mapping

from differential.values import Arguments, Commands, command, keyword, maybe, options, some
from hypothesis import strategies as st

# No test authenticates as these users, and `Pair.reset` deletes them.
USERS = [b"ada", b"bob"]

COMMAND_NAMES = [
    b"get",
    b"SET",
    b"mget",
    b"copy",
    b"config",
    b"config|get",
    b"Config|Set",
    b"client|id",
    b"select",
    b"publish",
    b"psubscribe",
    b"xreadgroup",
    b"flushall",
    b"auth",
]
CATEGORIES = [
    b"all",
    b"keyspace",
    b"read",
    b"WRITE",
    b"set",
    b"sortedset",
    b"list",
    b"hash",
    b"string",
    b"bitmap",
    b"hyperloglog",
    b"geo",
    b"stream",
    b"pubsub",
    b"admin",
    b"fast",
    b"slow",
    b"blocking",
    b"dangerous",
    b"connection",
    b"transaction",
    b"scripting",
]
PATTERNS = [b"*", b"a", b"a*", b"b*", b"{a}*", b"?", b"[ab]*", b"*b", b"", b"c"]
HASH = b"2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae"


def _prefixed(prefixes: list[bytes], names: list[bytes]) -> Arguments:
    return st.tuples(st.sampled_from(prefixes), st.sampled_from(names)).map(b"".join)


selector_rules: Arguments = st.one_of(
    _prefixed([b"+", b"+", b"-"], COMMAND_NAMES),
    _prefixed([b"+@", b"+@", b"-@"], CATEGORIES),
    _prefixed([b"~", b"~", b"%R~", b"%W~", b"%RW~", b"%r~"], PATTERNS),
    _prefixed([b"&"], PATTERNS),
    st.sampled_from(
        [
            b"allkeys",
            b"AllCommands",
            b"allchannels",
            b"nocommands",
            b"resetkeys",
            b"resetchannels",
            b"alldbs",
            b"resetdbs",
            b"db=0",
            b"db=1,0",
            b"db=15",
            b"+select|0",
            b"+get|a",
            b"+object|help",
        ]
    ),
)
user_rules: Arguments = st.one_of(
    selector_rules,
    selector_rules,
    selector_rules,
    st.lists(selector_rules, min_size=1, max_size=4).map(lambda rules: b"(" + b" ".join(rules) + b")"),
    st.sampled_from(
        [
            b"on",
            b"OFF",
            b"nopass",
            b"resetpass",
            b">foo",
            b">bar",
            b"<foo",
            b"#" + HASH,
            b"!" + HASH,
            b"reset",
            b"clearselectors",
            b"sanitize-payload",
            b"",
        ]
    ),
)
invalid_rules: Arguments = st.sampled_from(
    [
        b"foo",
        b"+foo",
        b"-get|a",
        b"+config|",
        b"+config|foo",
        b"+config|get|a",
        b"+@foo",
        b"%~a",
        b"%RR~a",
        b"%R",
        b"~a b",
        b"#foo",
        b"!foo",
        b"<nosuch",
        b"db=",
        b"db=x",
        b"db=-1",
        b"db=1,",
        b"(+get",
        b"~a)",
        b"(on)",
        b"+",
        b"&a b",
    ]
)
users: Arguments = st.sampled_from([*USERS, *USERS, *USERS, b"nobody", b"a b", b""])


def _acl(name: bytes, *parts: bytes | Arguments | Commands) -> Commands:
    return command(b"ACL", keyword(name), *parts)


COMMANDS: Mapping[str, Commands] = {
    "ACL CAT": _acl(b"CAT", maybe(st.sampled_from([b"nosuch", b""]))),
    "ACL DELUSER": _acl(b"DELUSER", some(st.sampled_from([*USERS, b"nobody", b"default"]), max_size=3)),
    "ACL DRYRUN": _acl(
        b"DRYRUN",
        users,
        st.sampled_from(
            [
                (b"GET", b"a"),
                (b"SET", b"b", b"1"),
                (b"SET", b"b", b"1", b"GET"),
                (b"MSET", b"a", b"1", b"b", b"1"),
                (b"PUBLISH", b"a", b"1"),
                (b"PSUBSCRIBE", b"a*"),
                (b"SELECT", b"1"),
                (b"COPY", b"a", b"b", b"DB", b"1"),
                (b"FLUSHALL",),
                (b"CONFIG", b"GET", b"x"),
                (b"CONFIG",),
                (b"GET",),
                (b"NOSUCH",),
            ]
        ),
    ),
    "ACL GENPASS": _acl(b"GENPASS", maybe(st.sampled_from([b"5", b"256", b"0", b"4097", b"x"]))),
    "ACL GETUSER": _acl(b"GETUSER", st.sampled_from([*USERS, *USERS, b"default", b"nobody"])),
    "ACL HELP": _acl(b"HELP"),
    "ACL LIST": _acl(b"LIST"),
    "ACL LOAD": _acl(b"LOAD"),
    "ACL LOG": _acl(b"LOG", maybe(st.sampled_from([b"RESET", b"0", b"-1", b"x"]))),
    "ACL SAVE": _acl(b"SAVE"),
    "ACL SETUSER": st.one_of(
        _acl(b"SETUSER", st.sampled_from(USERS), some(user_rules, min_size=0, max_size=6)),
        _acl(b"SETUSER", st.sampled_from(USERS), some(user_rules, min_size=0, max_size=6)),
        _acl(
            b"SETUSER",
            st.sampled_from([*USERS, b"a b"]),
            options(user_rules.map(lambda rule: (rule,))),
            invalid_rules,
        ),
    ),
    "ACL USERS": _acl(b"USERS"),
    "ACL WHOAMI": _acl(b"WHOAMI"),
}
