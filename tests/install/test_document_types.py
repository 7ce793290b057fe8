"""Every Python example in the documentation passes mypy and pyright."""

import re
from pathlib import Path

import pytest
from support.type_checkers import CHECKERS, CHECKOUT, check_types

pytestmark = pytest.mark.extended

DOCUMENTS = [CHECKOUT / "README.md", *sorted((CHECKOUT / "docs").rglob("*.md"))]
# Text that is prepended to the examples of a page before they are checked.
PRELUDES = {
    # Celery and Django have no type annotations.
    "celery.md": "# mypy: allow-untyped-decorators\nimport celery\napp = celery.Celery()\n",
    "django.md": "# mypy: allow-untyped-decorators\n",
    # Django's metaclass adds `Model.objects`, which pyright cannot infer. mypy checks the other attributes.
    "postgresql.md": """# mypy: allow-untyped-decorators, allow-subclassing-any
# pyright: reportAttributeAccessIssue=false
""",
    # Later examples use the client that the first example creates.
    "client.md": "from pycluster.client import Cluster\ncluster = Cluster()\n",
    "client-search.md": """from pycluster.client import Cluster
from pycluster.client.search import TextField, pack_vector
cluster = Cluster()
documents, products = cluster.json(), cluster.ft("products")
""",
    # redisvl is installed only in the environment of `scripts/tools/search-packages`.
    "semantic-caching.md": """# pyright: reportMissingImports=false
from pycluster.client import Cluster
from pycluster.client.patterns import SemanticCache
def embed(text: str) -> list[float]: return []
cache = SemanticCache(Cluster(), "answers", embed, ttl=1)
""",
    # The example is an excerpt of the source, without its imports.
    "python-client.md": """from pycluster.client.commands.builders import request
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument
""",
}


def _examples(document: Path) -> list[str]:
    prelude = PRELUDES.get(document.name, "")
    found = re.findall(r"^```python\n(.*?)^```", document.read_text(), re.MULTILINE | re.DOTALL)
    return [example if "import Cluster\n" in example else prelude + example for example in found]


# Unlike mypy, pyright has no cache and analyses the client again in every run.
SLOW_CHECKER = pytest.mark.extended("test_examples_pass_type_checking[mypy]")


@pytest.mark.parametrize(
    "checker", [name if name == "mypy" else pytest.param(name, marks=SLOW_CHECKER) for name in CHECKERS]
)
def test_examples_pass_type_checking(tmp_path: Path, checker: str) -> None:
    examples = [example for document in DOCUMENTS for example in _examples(document)]
    assert len(examples) > 20
    check_types(checker, examples, tmp_path)
