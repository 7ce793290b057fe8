"""The examples in docs/guides/patterns.md run."""

import re
from typing import Any

import pytest
from starlette.testclient import TestClient
from support.type_checkers import CHECKOUT

EXAMPLES = re.findall(r"^```python\n(.*?)^```", (CHECKOUT / "docs/guides/patterns.md").read_text(), re.M | re.S)


def run(example: str, address: tuple[str, int]) -> dict[str, Any]:
    """Run an example against a cluster of ours; returns its names."""
    code = example.replace('"127.0.0.1", 7000', f'"{address[0]}", {address[1]}')
    names: dict[str, Any] = {"__name__": "example"}
    exec(compile(code, "docs/guides/patterns.md", "exec"), names)
    return names


@pytest.mark.parametrize("example", EXAMPLES, ids=range(len(EXAMPLES)))
def test_examples_run(scripted: tuple[str, int], example: str) -> None:
    names = run(example, scripted)
    if "app" in names:
        for _ in range(2):  # a test suite starts the application once for each test
            with TestClient(names["app"]) as browser:
                assert [browser.get("/products/7").json() for _ in range(2)] == [{"number": 7}] * 2
                assert browser.get("/products/7").status_code == 200
    if "database" in names:
        assert names["database"].execute("SELECT * FROM users").fetchall() == [("user:7", "Barbara")]
