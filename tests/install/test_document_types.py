"""Type checkers accept every Python example of the documents."""

import re
from pathlib import Path

import pytest
from support.type_checkers import CHECKERS, CHECKOUT, check_types

DOCUMENTS = [CHECKOUT / "README.md", *sorted((CHECKOUT / "docs").rglob("*.md"))]
PRELUDES = {
    # Its examples go on from the first one.
    "client.md": "from pycluster.client import Cluster\ncluster = Cluster()\n",
    # It shows a few lines of the source.
    "contributing.md": """from pycluster.client.commands.builders import request
from pycluster.client.protocol.request import CommandSet, Request, V, command
from pycluster.client.protocol.resp import Argument
""",
}


def _examples(document: Path) -> list[str]:
    prelude = PRELUDES.get(document.name, "")
    found = re.findall(r"^```python\n(.*?)^```", document.read_text(), re.MULTILINE | re.DOTALL)
    return [example if "import Cluster\n" in example else prelude + example for example in found]


@pytest.mark.parametrize("checker", CHECKERS)
def test_every_example_is_typed(tmp_path: Path, checker: str) -> None:
    examples = [example for document in DOCUMENTS for example in _examples(document)]
    assert len(examples) > 20
    check_types(checker, examples, tmp_path)
