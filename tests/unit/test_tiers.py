"""The division of the tests into tiers."""

from pathlib import Path

from support.tiers import FIRST_TIER, tier_of, tiers_in

TESTS = Path(__file__).parents[1]


def test_every_entry_names_existing_tests() -> None:
    for entry in FIRST_TIER:
        path, _, function = entry.partition("::")
        assert (TESTS / path).exists(), entry
        assert not function or f"def {function}(" in (TESTS / path).read_text(), entry


def test_only_listed_tests_are_in_the_first_tier() -> None:
    assert tier_of("install/test_install.py::test_anything") == "2"
    assert tier_of("unit/cluster/test_new.py::test_anything") == "1"
    assert tier_of("unit/cluster_extras/test_unlisted.py::test_anything") == "2"


def test_folder_is_collected_for_each_tier_of_its_tests() -> None:
    assert tiers_in("unit/node") == {"1"}
    assert tiers_in("packages") == {"2"}
    assert tiers_in("cluster") == tiers_in("cluster/test_failover.py") == {"1", "2"}
