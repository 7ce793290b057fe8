"""Compares the values in a documentation example with the literals in its trailing comments."""

import ast
import re
from typing import Any


def expected_value(comment: str) -> list[Any]:
    """Return the literal at the start of `comment` in a list, which is empty if there is no literal."""
    for end in [len(comment), *(match.start() for match in reversed(list(re.finditer("[:;,]", comment))))]:
        try:
            return [ast.literal_eval(comment[:end].strip())]
        except SyntaxError, ValueError:
            continue
    return []


class InsertChecks(ast.NodeTransformer):
    """Wraps each expression statement in a `check` call if its trailing comment starts with a literal."""

    def __init__(self, source: str) -> None:
        self.lines = source.splitlines()

    def visit_Expr(self, node: ast.Expr) -> ast.Expr:
        _code, mark, comment = self.lines[(node.end_lineno or 1) - 1].rpartition("  # ")
        if mark and expected_value(comment):
            check = ast.Name("check", ast.Load())
            node.value = ast.Call(check, [node.value, ast.Constant(comment)], [])
        return node


def check(value: object, comment: str) -> None:
    """Assert that `value` equals the literal at the start of `comment`."""
    assert [value] == expected_value(comment), comment
