from array import array

import hiredis
import pytest
from click.testing import CliRunner

from pycluster.bench.compression import datasets
from pycluster.bench.compression.command import main
from pycluster.bench.compression.cpu import GET, SET_EXISTING, SET_NEW, CpuLoad
from pycluster.bench.compression.datasets import RANDOM, Dataset
from pycluster.bench.compression.hit_rates import measure_hit_rates
from pycluster.bench.compression.sides import PIPELINE, Side, encode_sets, join_pipelines
from pycluster.bench.hitrate.traces import Trace
from pycluster.bench.runners.setup import Cores
from pycluster.bench.servers import server_kind


def test_dataset_has_distinct_values_in_an_order_that_ignores_the_source() -> None:
    values = [b"%d" % number for number in range(100)]
    loaded = Dataset("repeated", "", lambda: iter(values * 3)).load()
    assert sorted(loaded) == sorted(values) != loaded
    assert Dataset("reversed", "", lambda: reversed(values)).load() == loaded


def test_dataset_is_cut_at_the_size_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(datasets, "DATASET_BYTES_MAX", 5_200)
    assert len(RANDOM.load()) == 10


def test_pipelines_are_full_and_cycle_through_the_values() -> None:
    values = [b"%d\r\n", b"second"]
    (pipeline,) = join_pipelines(encode_sets(values, range(PIPELINE + 3), shift=1))
    reader = hiredis.Reader()
    reader.feed(pipeline)
    commands = list(iter(reader.gets, False))
    assert len(commands) == PIPELINE
    assert commands[:2] == [
        [b"SET", b"key:000000000000", values[1]],
        [b"SET", b"key:000000000001", values[0]],
    ]


def test_replay_without_eviction_misses_each_key_once() -> None:
    trace = Trace("loop", "", array("I", [*range(50)] * 10), ())
    sides = [Side("valkey", server_kind("valkey"))]
    assert measure_hit_rates(sides, [trace], [b"value"], capacity_bytes=10**8, duration_s=0) == [[90.0]]


def test_unknown_dataset_exits_with_status_2() -> None:
    result = CliRunner().invoke(main, ["--data", "nothing"])
    assert result.exit_code == 2
    assert "cities" in result.output


def test_cpu_round_runs_every_operation_with_compression_on() -> None:
    side = Side("on", server_kind("pycluster"), is_compressing=True)
    (result,) = CpuLoad([b"%0200d" % number for number in range(1_000)], scale=0.01).measure_round(
        [side], Cores(server=None, load=None), 0
    )
    assert set(result) == {GET, SET_NEW, SET_EXISTING}
    assert min(result.values()) > 0
