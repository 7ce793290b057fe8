from typing import Any

import attrs
import pytest

from pycluster.client.options import ClientOptions, OtherSettings, ReadFrom, Settings


def test_settings_typed_dict_matches_the_client_options() -> None:
    # `decode_responses` is a separate parameter of the clients, because it determines their type argument.
    names = {field.name for field in attrs.fields(ClientOptions) if field.init}
    assert set(Settings.__annotations__) == names - {"decode_responses"} | set(OtherSettings.__annotations__)


@pytest.mark.parametrize(
    "settings",
    [
        {"timeout_s": 0},
        {"connect_timeout_s": -1},
        {"pool_size_max": 0},
        {"retries_max": -1},
        {"protocol": 4},
        {"database": -1},
        {"pipeline_depth_max": 0},
        {"read_from": "anywhere"},
    ],
)
def test_a_setting_out_of_range_is_refused(settings: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=r".+"):
        ClientOptions(**settings)


def test_options_repr_hides_the_password() -> None:
    assert "secret" not in repr(ClientOptions(password="secret"))


def test_read_from_accepts_a_string() -> None:
    assert ClientOptions(read_from="any").read_from is ReadFrom.ANY


def test_sub_millisecond_timeout_is_rounded_up() -> None:
    assert ClientOptions(timeout_s=0.0001).timeout_ms == 1
