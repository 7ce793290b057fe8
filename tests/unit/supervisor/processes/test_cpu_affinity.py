"""CPU affinity: nodes are pinned to distinct cores, even across clusters."""

import os
from pathlib import Path

import pytest

from pycluster.supervisor.processes import cpu_affinity
from pycluster.supervisor.processes.cpu_affinity import candidate_cores, claim_core


def test_nodes_are_not_pinned_with_fewer_cores_than_nodes() -> None:
    assert candidate_cores(3, [0, 2, 3]) == (0, 2, 3)
    assert candidate_cores(4, [0, 2, 3]) == ()


def test_node_is_not_pinned_on_single_core() -> None:
    assert candidate_cores(1, [4]) == ()


@pytest.mark.parametrize(
    ("pid", "first_net", "net", "is_shared"),
    [
        ("pid:[4026531836]", "net:[1]", "net:[1]", True),
        ("pid:[4026531836]", "net:[1]", "net:[2]", False),
        ("pid:[4026532000]", "net:[2]", "net:[2]", False),
    ],
)
def test_core_claims_are_not_shared_inside_container(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pid: str, first_net: str, net: str, is_shared: bool
) -> None:
    for name, target in {"self/ns/pid": pid, "1/ns/net": first_net, "self/ns/net": net}.items():
        link = tmp_path / name
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(target)
    monkeypatch.setattr(cpu_affinity, "PROC_DIR", tmp_path)
    assert cpu_affinity.core_claims_are_shared() is is_shared


def test_core_claim_is_exclusive_until_released() -> None:
    # Use core numbers that no machine has, to avoid conflicts with real clusters.
    cores = [os.getpid() * 100_000 + number for number in range(2)]
    first, second = claim_core(cores), claim_core(cores)
    assert first is not None
    assert second is not None
    assert {first.core, second.core} == set(cores)
    assert claim_core(cores) is None
    first.close()
    again = claim_core(cores)
    assert again is not None
    assert again.core == first.core
    second.close()
    again.close()


def test_physical_cores_are_claimed_before_their_siblings(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cores = [os.getpid() * 100_000 + number for number in range(16)]
    for core in cores:
        (topology := tmp_path / f"cpu{core}/topology").mkdir(parents=True)
        (topology / "thread_siblings_list").write_text(f"{core & ~1}-{core | 1}\n")
    monkeypatch.setattr(cpu_affinity, "CPU_DIR", tmp_path)
    claims = [claim for _ in cores if (claim := claim_core(cores[1:]))]
    for claim in claims:
        claim.close()
    assert len({claim.core // 2 for claim in claims[:8]}) == 8
    assert len(claims) == 15
