"""The `django-*` benchmarks run with every backend."""

import shutil

import pytest

from pycluster.bench.definitions.django import DJANGO_BENCHMARKS
from pycluster.bench.definitions.kinds.django import BACKENDS
from pycluster.bench.runners.rounds import measure_rounds
from pycluster.bench.runners.setup import Cores
from pycluster.bench.servers import server_kind


@pytest.mark.extended("it checks a benchmark, which the unit tests cover without servers")
@pytest.mark.skipif(shutil.which("memcached") is None, reason="memcached is not installed")
def test_each_backend_is_compared_with_one_measurement_of_the_peer() -> None:
    kinds = [server_kind("pycluster"), server_kind("valkey")]
    *calls, hit = next(
        measure_rounds(DJANGO_BENCHMARKS, kinds, quick=True, cores=Cores(server=None, load=None))
    )
    for row in calls:
        times = [result for result in row.figures if result.ratio(0)]
        assert len({result.subject for result in times}) == len(BACKENDS)
        assert len({result.peers for result in times}) == 1
    assert all(result.value.median > 0 for result in hit.figures)
