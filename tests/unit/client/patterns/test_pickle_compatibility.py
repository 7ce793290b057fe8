"""Pickles written by earlier releases still load, although their classes have moved to other modules."""

import pickle
import subprocess
import sys

import pytest

from pycluster.client import patterns

RELEASED_LOCATIONS = {"journal": "Change", "limits": "Permit", "locking": "Held", "ring": "Ring"}


@pytest.mark.parametrize(("module", "name"), RELEASED_LOCATIONS.items())
def test_class_unpickles_from_its_released_module_path(module: str, name: str):
    pickled = f"cpycluster.client.patterns.{module}\n{name}\n.".encode()
    assert pickle.loads(pickled) is getattr(patterns, name)


def test_released_module_path_is_importable_in_a_fresh_process():
    subprocess.run(
        [sys.executable, "-c", "import pycluster.client.patterns.journal as j; j.Change"], check=True
    )
