"""The examples in docs/guides/client.md run, and do what their comments say."""

from __future__ import annotations

import ast
import re
from typing import Any

import pytest
from support.type_checkers import CHECKOUT

from pycluster.client import Cluster, ResponseError

DOCUMENT = CHECKOUT / "docs/guides/client.md"
EXAMPLES = [
    example
    for example in re.findall(r"^```python\n(.*?)^```", DOCUMENT.read_text(), re.MULTILINE | re.DOTALL)
    if "CommandSet" not in example  # an excerpt of the source
]


def promised(comment: str) -> list[Any]:
    """The value that a comment begins with, in a list; an empty one if it begins with words."""
    for end in [len(comment), *(match.start() for match in reversed(list(re.finditer("[:;,]", comment))))]:
        try:
            return [ast.literal_eval(comment[:end].strip())]
        except (SyntaxError, ValueError):
            continue
    return []


class Checking(ast.NodeTransformer):
    """Compares what stands alone in a line with the value in the comment behind it."""

    def __init__(self, source: str) -> None:
        self.lines = source.splitlines()

    def visit_Expr(self, node: ast.Expr) -> ast.Expr:
        _code, mark, comment = self.lines[(node.end_lineno or 1) - 1].rpartition("  # ")
        if mark and promised(comment):
            check = ast.Name("check", ast.Load())
            node.value = ast.Call(check, [node.value, ast.Constant(comment)], [])
        return node


def check(value: object, comment: str) -> None:
    """Called in the examples."""
    assert [value] == promised(comment), comment


def _tracks(cluster: Cluster[bytes]) -> bool:
    with cluster.dedicated() as connection:
        try:
            connection.execute("CLIENT", "TRACKING", "ON")
        except ResponseError:
            return False
    return True


@pytest.mark.parametrize("example", EXAMPLES, ids=range(len(EXAMPLES)))
def test_examples_do_what_they_say(scripted: tuple[str, int], example: str) -> None:
    with Cluster(*scripted) as cluster:
        cluster.flushall()
        other = cluster.primaries[1]
        source = example.replace('"127.0.0.1", 7000', f'"{scripted[0]}", {scripted[1]}')
        source = source.replace('"127.0.0.1", 7001', f'"{other.host}", {other.port}')
        tree = ast.fix_missing_locations(Checking(source).visit(ast.parse(source)))
        if "TRACKING" in source and not _tracks(cluster):
            pytest.skip("this server does not track keys")
        exec(compile(tree, str(DOCUMENT), "exec"), {"check": check, "Cluster": Cluster, "cluster": cluster})
