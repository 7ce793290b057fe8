"""Generates the list of supported Redis commands from the `COMMAND DOCS` reply of a temporary node."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from manual import markup
from pycluster.client import Cluster
from pycluster.supervisor import LocalServer

INTRODUCTION: Final = """\
A node supports the commands on this page. `COMMAND DOCS NAME` returns the arguments of a command.
[Compatibility](compatibility.md) lists the differences from Redis and Valkey."""

COMPATIBILITY_PAGE: Final = Path(__file__).resolve().parents[3] / "docs/reference/compatibility.md"

# The section titles, by the group that `COMMAND DOCS` reports, or by a built-in module's command prefix.
SECTIONS: Final = {
    "generic": "Keys",
    "string": "Strings",
    "hash": "Hashes",
    "list": "Lists",
    "set": "Sets",
    "sorted-set": "Sorted sets",
    "stream": "Streams",
    "bitmap": "Bitmaps",
    "hyperloglog": "HyperLogLog",
    "geo": "Geospatial indexes",
    "json": "JSON",
    "ft": "Search",
    "v": "Vector sets",
    "bf": "Bloom filters",
    "cf": "Cuckoo filters",
    "cms": "Count-min sketches",
    "topk": "Top-k",
    "tdigest": "t-digest",
    "pubsub": "Pub/sub",
    "transactions": "Transactions",
    "scripting": "Scripts and functions",
    "connection": "Connections",
    "server": "Server",
    "cluster": "Cluster",
    "sentinel": "Sentinel discovery",
}


def generate() -> str:
    """Return the page."""
    with LocalServer() as server, Cluster.from_url(server.url, decode_responses=True) as client:
        commands: dict[str, Any] = client.execute("COMMAND", "DOCS")
    rows: dict[str, list[tuple[str, str]]] = {key: [] for key in SECTIONS}
    for name, docs in sorted(commands.items()):
        module = name.partition(".")[0] if "." in name else name[0]
        rows[module if docs["group"] == "module" else docs["group"]] += _rows(name, docs)
    blocks = [INTRODUCTION, "## Which Redis commands are not supported?", _describe_unsupported()]
    for key, title in SECTIONS.items():
        blocks += (f"## {title}", markup.table(("Command", "Description"), rows[key]))
    return markup.page("the engine's command table", "Supported Redis commands", blocks)


def _describe_unsupported() -> str:
    """Name the commands in the compatibility page's tables, which tests compare with Valkey and Redis."""
    tables = re.findall(r"<!-- missing.*?<!-- end -->", COMPATIBILITY_PAGE.read_text(), re.DOTALL)
    names = re.findall(r"^\| (`.*?) \|", "\n".join(tables), re.MULTILINE)
    return (
        f"These commands are not supported: {', '.join(names)}, time series (`TS.*`), Redis 8's arrays "
        "(`AR*`) and Sentinel's administrative commands. See the "
        "[alternatives](compatibility.md#unsupported-commands). The cache port "
        "[refuses some more commands](compatibility-ports.md#unsupported-commands)."
    )


def _rows(name: str, docs: dict[str, Any]) -> Iterator[tuple[str, str]]:
    for full_name, each in sorted(docs.get("subcommands", {name: docs}).items()):
        if not full_name.endswith("|help"):
            # Valkey's documentation lacks most commands of the modules, so their rows include the syntax.
            arguments = each.get("arguments", ()) if docs["group"] == "module" else ()
            syntax = " ".join((full_name.upper().replace("|", " "), *map(_syntax, arguments)))
            yield f"`{syntax}`", markup.escape(each["summary"])


def _syntax(argument: dict[str, Any]) -> str:
    """Format an argument of `COMMAND DOCS` in the notation of Redis's documentation."""
    kind, flags, token = argument["type"], argument.get("flags", ()), argument.get("token", "")
    parts = map(_syntax, argument.get("arguments", ()))
    if kind == "oneof":
        value = " | ".join(parts)
        if token or "optional" not in flags or "multiple" in flags:
            value = f"<{value}>"
    else:
        value = "" if kind == "pure-token" else " ".join(parts) or argument["name"]
    text = f"{token} {value}".strip()
    if "multiple" in flags:
        text += f" [{text if 'multiple_token' in flags else value} ...]"
    return f"[{text}]" if "optional" in flags else text
