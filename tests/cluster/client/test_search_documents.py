"""The examples for JSON, search and semantic caching run, and return the values in their comments."""

import ast
import re
from collections.abc import Iterator

import pytest
from support.documented_values import InsertChecks, check
from support.type_checkers import CHECKOUT

from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="module")
def cache_cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=3, replicas=0, cache_port=0) as running:
        yield running


@pytest.mark.extended
@pytest.mark.parametrize("page", ["guides/semantic-caching.md", "reference/client-search.md"])
def test_examples_of_a_page_run_in_order(page: str, cache_cluster: LocalCluster) -> None:
    cluster = cache_cluster
    examples = re.findall(r"^```python\n(.*?)^```", (CHECKOUT / "docs" / page).read_text(), re.M | re.S)
    # tests/packages/test_redisvl.py runs redisvl's example, which needs another Python.
    source = "".join(example for example in examples if not example.startswith("from redisvl"))
    source = source.replace("7000", str(cluster.address[1])).replace(":6380", f":{cluster.cache_address[1]}")
    names = {"check": check}
    exec(
        compile(ast.fix_missing_locations(InsertChecks(source).visit(ast.parse(source))), page, "exec"), names
    )
