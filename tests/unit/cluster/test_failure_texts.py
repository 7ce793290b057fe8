"""The failures whose texts come from packages that `cluster/` cannot import are still recognized."""

import pytest

from pycluster.cluster.messages.failures import Failure, classify_failure, unknown_setting
from pycluster.runtime.sockets.supervisor_request import NO_SUPERVISOR_ERROR
from pycluster.supervisor.configuration.settings import check_names
from pycluster.supervisor.errors import InputError


def test_missing_supervisor_is_recognized() -> None:
    assert classify_failure(NO_SUPERVISOR_ERROR) is Failure.NO_SUPERVISOR
    assert unknown_setting(NO_SUPERVISOR_ERROR) is None


@pytest.mark.parametrize("name", ["xyzzy", "maxmemroy"], ids=["without a hint", "with a hint"])
def test_name_of_an_unknown_setting_is_extracted(name: str) -> None:
    with pytest.raises(InputError) as raised:
        check_names([name])
    assert unknown_setting(str(raised.value)) == name
