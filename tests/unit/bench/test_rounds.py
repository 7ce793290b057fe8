from pathlib import Path

from click.testing import CliRunner

from pycluster.bench import results_file
from pycluster.bench.compare import main
from pycluster.bench.definitions.kinds.ports import PORT_KINDS
from pycluster.bench.definitions.table import BENCHMARKS, select_benchmarks
from pycluster.bench.runners.cluster.ports import Deployment
from pycluster.bench.runners.laps import Lap, run_laps
from pycluster.bench.runners.rounds import batch_by_server_config, can_run
from pycluster.bench.servers import ServerKind

BY_NAME = {benchmark.name: benchmark for benchmark in BENCHMARKS}


def test_laps_alternate_and_the_warm_up_is_discarded() -> None:
    calls: list[str] = []

    def side(name: str) -> Lap:
        def lap(turn: int) -> dict[str, float]:
            calls.append(name)
            return {name: turn}

        return lap

    measured = run_laps([side("a"), side("b")], count=2, first_turn=0)
    assert "".join(calls) == "baabba"
    assert measured == [[{"a": 0}, {"a": 1}], [{"b": 0}, {"b": 1}]]


def test_only_rows_with_the_same_server_settings_share_processes() -> None:
    names = ("get-100-p16", "lock", "evicting-lru", "plain-get", "plain-set")
    batches = batch_by_server_config([BY_NAME[name] for name in names])
    assert [len(batch) for batch in batches] == [2, 1, 1, 1]


def test_all_port_loads_share_one_cluster() -> None:
    batches = batch_by_server_config(select_benchmarks(("ports",)))
    assert [len(batch) for batch in batches] == [22, 1, 1]


def test_all_application_loads_share_one_cluster() -> None:
    assert len(list(batch_by_server_config(select_benchmarks(("django", "cached-hit"))))) == 1


def test_peer_is_measured_once_for_all_kinds_of_port() -> None:
    measured: list[int] = []

    def measure(port: int) -> dict[str, float]:
        measured.append(port)
        return {"time": port}

    peer = Deployment(ports=dict.fromkeys(PORT_KINDS, 1), node_ports=(), members=())
    assert peer.per_port(measure) == {
        "time, node port": 1,
        "time, Redis port": 1,
        "time, cache port": 1,
        "time, plain port": 1,
    }
    cluster = Deployment(ports=dict(zip(PORT_KINDS, (2, 3, 4, 5), strict=True)), node_ports=(), members=())
    assert cluster.per_port(measure, 1) == {
        "time, node port": 2,
        "time, Redis port": 3,
        "time, cache port": 4,
        "time, plain port": 5,
    }
    assert measured == [1, 5, 4, 3, 2]


def test_peers_run_only_the_rows_that_they_support() -> None:
    kinds = [ServerKind(name=name, argv=()) for name in ("valkey", "redis-server", "memcached", "floor")]
    expected = {
        "get-100-p1-c500": ["valkey", "redis-server", "floor"],
        "set-replica-p16": ["valkey", "redis-server"],
        "tls-get-100-p16": ["redis-server"],
        "memcached-get-p1": ["memcached"],
        "plain-relay": [],
    }
    assert {row: [kind.name for kind in kinds if can_run(kind, BY_NAME[row])] for row in expected} == expected


def test_run_against_the_floor_server_saves_paired_laps(tmp_path: Path) -> None:
    path = tmp_path / "results.json"
    arguments = ["--only", "get-100-p16-one-key", "--subject", "valkey", "--peer", "floor", "--quick"]
    result = CliRunner().invoke(main, [*arguments, "--json", str(path)])
    assert result.exit_code == 0, result.output
    comparison = results_file.load(path)
    # A server that is not scheduled during a lap measures 0, for which no ratio is defined.
    figure = comparison.rows[0].figures[0]
    laps = dict(zip(comparison.peers, map(len, figure.peers), strict=True))
    assert (len(figure.subject), laps) == (2, {"floor server": 2})
