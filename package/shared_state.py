"""Lets the running processes of a 0.4.0 checkout import `pycluster.shared_state` after `git pull`.

Their editable install knows only the top-level folders of 0.4.0. In a wheel, the package hides this module.
"""

from pathlib import Path

__path__ = [str(Path(__file__).parents[1] / "shared_state")]
