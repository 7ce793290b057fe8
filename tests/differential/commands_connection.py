"""Generators for the connection commands."""

from collections.abc import Mapping

from differential.values import (
    Arguments,
    Commands,
    any_databases,
    any_integers,
    command,
    keys,
    keyword,
    maybe,
    options,
    values,
)
from hypothesis import strategies as st

names: Arguments = st.sampled_from(
    [b"worker", b"", b"with space", b"new\nline", b"caf\xc3\xa9", b"a" * 100, b"%d", b"\x00"]
)
on_off: Arguments = st.sampled_from([b"ON", b"OFF", b"on", b"off", b"maybe", b""])
# Addresses and IDs that match no connection, so that no client is killed by accident.
unknown_clients: Arguments = st.sampled_from(
    [b"127.0.0.1:1", b"1.2.3.4:5", b"", b"junk", b"999999999", b"0", b"-1", b"abc"]
)


def _client(name: bytes, *parts: bytes | Arguments | Commands) -> Commands:
    return command(b"CLIENT", keyword(name), *parts)


client_filters: Commands = st.one_of(
    command(b"ADDR", unknown_clients),
    command(b"LADDR", unknown_clients),
    command(b"ID", st.sampled_from([b"999999999", b"0", b"-1", b"abc", b""])),
    command(b"USER", st.sampled_from([b"nobody", b""])),
    command(b"TYPE", st.sampled_from([b"master", b"primary", b"replica", b"slave", b"junk"])),
    command(b"SKIPME", st.sampled_from([b"YES", b"no", b"junk"])),
    command(b"MAXAGE", st.sampled_from([b"1000000", b"-1", b"0", b"abc"])),
    command(b"NAME", st.sampled_from([b"nobody", b""])),
    command(b"junk", b"junk"),
    command(b"ID"),
)

COMMANDS: Mapping[str, Commands] = {
    "PING": command(b"PING", maybe(values)),
    "ECHO": command(b"ECHO", values),
    "SELECT": command(b"SELECT", any_databases),
    "HELLO": command(
        b"HELLO",
        maybe(st.sampled_from([b"2", b"3", b"1", b"4", b"0", b"-3", b"abc", b"", b"3.0"])),
        options(
            command(keyword(b"SETNAME"), names),
            command(
                keyword(b"AUTH"), st.sampled_from([b"default", b"nobody"]), st.sampled_from([b"", b"secret"])
            ),
            command(b"AUTH", b"default"),
            command(b"SETNAME"),
            command(b"junk"),
            max_size=2,
        ),
    ),
    "AUTH": command(
        b"AUTH", maybe(st.sampled_from([b"default", b"nobody"])), st.sampled_from([b"", b"secret"])
    ),
    "RESET": command(b"RESET"),
    "QUIT": command(b"QUIT", maybe(values)),
    "CLIENT CACHING": _client(b"CACHING", st.sampled_from([b"YES", b"NO", b"junk", b""])),
    "CLIENT CAPA": _client(b"CAPA", st.sampled_from([b"redirect", b"junk", b""])),
    "CLIENT GETNAME": _client(b"GETNAME"),
    "CLIENT GETREDIR": _client(b"GETREDIR"),
    "CLIENT HELP": _client(b"HELP"),
    "CLIENT ID": _client(b"ID"),
    "CLIENT IMPORT-SOURCE": _client(b"IMPORT-SOURCE", on_off),
    "CLIENT INFO": _client(b"INFO"),
    "CLIENT KILL": st.one_of(
        _client(b"KILL", st.sampled_from([b"127.0.0.1:1", b"junk", b""])),
        _client(b"KILL", b"ADDR", b"127.0.0.1:1", options(client_filters, max_size=2)),
    ),
    "CLIENT LIST": _client(b"LIST", options(client_filters, max_size=1)),
    "CLIENT NO-EVICT": _client(b"NO-EVICT", on_off),
    "CLIENT NO-TOUCH": _client(b"NO-TOUCH", on_off),
    # Only zero and invalid timeouts: a real pause would stall the test sequence itself.
    "CLIENT PAUSE": _client(
        b"PAUSE",
        st.sampled_from([b"0", b"-1", b"abc", b""]),
        maybe(st.sampled_from([b"WRITE", b"ALL", b"junk"])),
    ),
    # Only ON gets a reply. Sequences count replies, so OFF and SKIP are tested in test_connection.py.
    "CLIENT REPLY": _client(b"REPLY", st.sampled_from([b"ON", b"junk", b""])),
    "CLIENT SETINFO": _client(b"SETINFO", st.sampled_from([b"LIB-NAME", b"lib-ver", b"junk"]), names),
    "CLIENT SETNAME": _client(b"SETNAME", names),
    "CLIENT TRACKING": _client(b"TRACKING", st.sampled_from([b"OFF", b"junk", b""])),
    "CLIENT TRACKINGINFO": _client(b"TRACKINGINFO"),
    "CLIENT UNBLOCK": _client(b"UNBLOCK", st.sampled_from([b"999999999", b"-1", b"abc"]), maybe(b"ERROR")),
    "CLIENT UNPAUSE": _client(b"UNPAUSE"),
    "READONLY": command(b"READONLY"),
    "READWRITE": command(b"READWRITE"),
    "ASKING": command(b"ASKING"),
    "unknown command": st.one_of(
        command(
            st.sampled_from([b"NOSUCH", b"", b"GE", b"\x00\x01", b"with space", b"x" * 200]),
            options(command(values)),
        ),
        command(b"CLIENT", st.sampled_from([b"junk", b"", b"LISTX"]), maybe(keys)),
        command(b"OBJECT", st.sampled_from([b"junk", b"", b"ENCODINGS"]), maybe(keys)),
        command(b"CONFIG", st.sampled_from([b"junk", b""]), maybe(any_integers)),
        command(b"COMMAND", st.sampled_from([b"junk", b""]), maybe(any_integers)),
    ),
}
