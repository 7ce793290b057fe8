"""Runs a test with each implementation of the client's accelerator."""

import importlib
import sysconfig
from collections.abc import Iterator
from types import ModuleType

import pytest

from pycluster.client.protocol import accelerator
from pycluster.client.protocol.accelerator import pure

IMPLEMENTATIONS = ("native", "pure")


def native_module() -> ModuleType:
    """Return the extension module. Skips the test if the environment variable has disabled it."""
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        pytest.skip("free-threaded Python cannot load abi3 modules")
    native = importlib.import_module("pycluster.client.protocol.accelerator._native")
    if not accelerator.IS_NATIVE:
        pytest.skip("PYCLUSTER_PURE_PYTHON is set")
    return native


@pytest.fixture(params=IMPLEMENTATIONS)
def implementation(request: pytest.FixtureRequest) -> Iterator[None]:
    """Select an implementation. `Request` keeps the base class that it was given on import."""
    module = pure if request.param == "pure" else native_module()
    with pytest.MonkeyPatch.context() as patch:
        for name in pure.__all__:
            patch.setattr(accelerator, name, getattr(module, name))
        yield


both_implementations = pytest.mark.usefixtures("implementation")
