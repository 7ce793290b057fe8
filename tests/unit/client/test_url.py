import traceback

import pytest

from pycluster.client.errors import UsageError
from pycluster.client.options import ReadFrom
from pycluster.client.url import parse_url, parse_urls


def test_url_can_list_several_seeds() -> None:
    assert parse_url("redis://a:7000,b,[::1]:7002").seeds == (("a", 7000), ("b", 6379), ("::1", 7002))


def test_user_and_password_are_percent_decoded() -> None:
    settings = parse_url("redis://us%40er:p%2Fw%3A@host").settings
    assert settings == {"username": "us@er", "password": "p/w:"}


def test_url_accepts_a_password_without_a_username() -> None:
    assert parse_url("redis://:secret@host").settings == {"username": None, "password": "secret"}


def test_url_path_selects_the_database() -> None:
    assert parse_url("redis://host:7000/3").settings == {"database": 3}


def test_db_query_parameter_selects_the_database_as_in_redis_py() -> None:
    assert (
        parse_url("redis://host?db=3").settings
        == parse_url("redis://host/1?db=3").settings
        == {"database": 3}
    )


def test_query_parameters_become_settings() -> None:
    url = "redis://host?timeout_s=0.5&read_from=replica&decode_responses=yes&pool_size_max=4"
    assert parse_url(url).settings == {
        "timeout_s": 0.5,
        "read_from": ReadFrom.REPLICA,
        "decode_responses": True,
        "pool_size_max": 4,
    }


@pytest.mark.parametrize(
    ("url", "reason"),
    [
        ("host:7000", "redis://"),
        ("http://host", "redis://"),
        ("redis://host:port", "port is invalid"),
        ("redis://", "HOST:PORT"),
        ("redis://host/zero", "malformed"),
        ("redis://host?timeout=1", "unknown setting 'timeout'"),
        ("redis://host?timeout_s=soon", "timeout_s"),
        ("redis://host?decode_responses=maybe", "not a boolean"),
    ],
)
def test_malformed_url_is_rejected_with_the_reason(url: str, reason: str) -> None:
    with pytest.raises(UsageError, match=reason):
        parse_url(url)


def test_multiple_urls_merge_seeds_and_use_the_first_urls_settings() -> None:
    parsed = parse_urls(["redis://a:1?timeout_s=1", "redis://b:2?timeout_s=2&protocol=2", "redis://a:1"])
    assert parsed.seeds == (("a", 1), ("b", 2))
    assert parsed.settings == {"timeout_s": 1.0, "protocol": 2}


def test_empty_url_list_is_rejected() -> None:
    with pytest.raises(UsageError, match="at least one"):
        parse_urls([])


def test_one_string_can_contain_several_urls() -> None:
    parsed = parse_urls("redis://u:p@a:1, redis://u:p@b:2 ;redis://c:3, d:4")
    assert parsed.seeds == (("a", 1), ("b", 2), ("c", 3), ("d", 4))
    assert parsed.settings == {"username": "u", "password": "p"}


@pytest.mark.parametrize(
    "url",
    [
        "redis://:se/cret@host",
        "redis://ada:se?cret@host:1",
        "redis://:se/c?r@host",
        "redis://ada:7?cret@host",
        "redis://ada:7/cret@host",
        "redis://ada:cret@host:1/ redis://ada:cret@host:2",
        "redis://ada:cret@host:1, redis:/ada:cret@host:2",
        "redis:/:cret@host:7000",
        "redis//:cret@host:7000",
        "ada:cret@host:1",
        "ada:cret://host:1",
        "redis://ada:cret@host:port",
    ],
)
def test_url_error_does_not_leak_the_password(url: str) -> None:
    with pytest.raises(UsageError) as caught:
        parse_urls(url)
    shown = "".join(traceback.format_exception(caught.value, limit=0))
    assert not any(part in shown for part in ("cret", "':se", "'se"))


def test_unix_socket_url_is_rejected_with_a_hint() -> None:
    with pytest.raises(UsageError, match="discover the Unix sockets"):
        parse_url("unix:///tmp/7000.sock")
