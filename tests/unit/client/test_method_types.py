from unit.client import method_types


def test_generated_type_stub_is_up_to_date() -> None:
    assert method_types.TARGET.read_text() == method_types.format_with_ruff(method_types.source()), (
        "run scripts/generate client-types"
    )
