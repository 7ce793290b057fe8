"""The examples in the client guide and reference run, and return the values stated in their comments."""

import ast
import re

import pytest
from support.documented_values import InsertChecks, check
from support.type_checkers import CHECKOUT

from pycluster.client import Cluster, ResponseError

EXAMPLES = [
    pytest.param(page, example, id=f"{page}-{number}")
    for page in ("guides/client.md", "reference/client.md")
    for number, example in enumerate(
        re.findall(r"^```python\n(.*?)^```", (CHECKOUT / "docs" / page).read_text(), re.MULTILINE | re.DOTALL)
    )
]


def _supports_tracking(cluster: Cluster[bytes]) -> bool:
    with cluster.dedicated() as connection:
        try:
            connection.execute("CLIENT", "TRACKING", "ON")
        except ResponseError:
            return False
    return True


@pytest.mark.parametrize(("page", "example"), EXAMPLES)
def test_example_returns_documented_values(scripted: tuple[str, int], page: str, example: str) -> None:
    with Cluster(*scripted) as cluster:
        cluster.flushall()
        other = cluster.primaries[1]
        source = example.replace('"127.0.0.1", 7000', f'"{scripted[0]}", {scripted[1]}')
        source = source.replace('"127.0.0.1", 7001', f'"{other.host}", {other.port}')
        tree = ast.fix_missing_locations(InsertChecks(source).visit(ast.parse(source)))
        if "TRACKING" in source and not _supports_tracking(cluster):
            pytest.skip("this server does not support CLIENT TRACKING")
        exec(compile(tree, page, "exec"), {"check": check, "Cluster": Cluster, "cluster": cluster})
