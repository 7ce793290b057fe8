"""Web applications with small connection pools, under real servers, while migrations and writes run."""

import pytest
from support.served_sites import SERVERS, check_site
from support.uwsgi import install_uwsgi


@pytest.mark.extended(reason="test_waiting_callers.py and test_automatic_loaders.py cover the parts")
@pytest.mark.parametrize("server", SERVERS)
def test_cache_adds_no_errors_and_no_stale_responses(database, tmp_path, server):
    check_site(database, tmp_path, server, rounds=3, packages=install_uwsgi() if "uwsgi" in server else "")
