"""Pickles written by earlier releases still load, although their classes have moved to other modules."""

import pickle
import subprocess
import sys

import pytest

from pycluster.client import patterns

EARLIER = {"journal": "Change", "limits": "Permit", "locking": "Held", "ring": "Ring"}


@pytest.mark.parametrize(("module", "name"), EARLIER.items())
def test_a_class_is_found_where_the_released_version_had_it(module: str, name: str):
    pickled = f"cpycluster.client.patterns.{module}\n{name}\n.".encode()
    assert pickle.loads(pickled) is getattr(patterns, name)


def test_it_is_found_by_a_process_that_has_imported_nothing_else():
    subprocess.run(
        [sys.executable, "-c", "import pycluster.client.patterns.journal as j; j.Change"], check=True
    )
