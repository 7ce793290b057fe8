"""The division of the tests into tiers."""

from pathlib import Path

from support.tiers import FIRST_TIER, SECOND_TIER, tier_of, tiers_in

TESTS = Path(__file__).parents[1]


def test_every_entry_names_existing_tests() -> None:
    for entry in (*FIRST_TIER, *SECOND_TIER):
        path, _, function = entry.partition("::")
        assert (TESTS / path).exists(), entry
        assert not function or f"def {function}(" in (TESTS / path).read_text(), entry


def test_most_specific_entry_applies() -> None:
    assert tier_of("install/test_install.py::test_anything") == "2"
    assert tier_of("install/test_documents.py::test_anything") == "1"
    assert tier_of("installer/test_unlisted.py::test_anything") == "1"


def test_folder_is_collected_for_each_tier_of_its_tests() -> None:
    assert tiers_in("unit") == {"1"}
    assert tiers_in("packages") == {"2"}
    assert tiers_in("install") == tiers_in("cluster/test_backup.py") == {"1", "2"}
