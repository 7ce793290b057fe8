"""The checker on multi-key histories: examples, a brute-force model, limits and counterexamples."""

import io
import json
import random
from collections import Counter

import pytest
from unit.chaos.histories import brute_force, mutated, valid_history

from pycluster.chaos import verdict
from pycluster.chaos.counterexample import format_counterexample, shrink
from pycluster.chaos.history import INDETERMINATE_END_TIME, Transaction, partition_by_key_group, write_history
from pycluster.chaos.linearizability import Result, check


def op(begin, end, reads=None, writes=None, **labels):
    return Transaction(
        begin=begin,
        end=end,
        reads=tuple((reads or {}).items()),
        writes=tuple((writes or {}).items()),
        **labels,
    )


def small_histories(count):
    for seed in range(count):
        rng = random.Random(seed)
        history = valid_history(rng, length=rng.randint(3, 7), overlap=rng.randint(0, 3), indeterminate=0.25)
        yield seed, mutated(rng, mutated(rng, history))


def test_a_partly_visible_transaction_is_rejected():
    transaction = op(0, 9, writes={"a": "1", "b": "1"})
    assert check([transaction, op(1, 2, {"a": "1"}), op(3, 4, {"b": "1"})]) is Result.LINEARIZABLE
    assert check([transaction, op(1, 2, {"a": "1"}), op(3, 4, {"b": None})]) is Result.NOT_LINEARIZABLE
    assert check([transaction, op(1, 2, {"a": "1", "b": None})]) is Result.NOT_LINEARIZABLE


def test_only_one_compare_and_set_of_a_value_succeeds():
    first, second = op(0, 5, {"a": None}, {"a": "1"}), op(0, 5, {"a": None}, {"a": "2"})
    assert check([first, second]) is Result.NOT_LINEARIZABLE


def test_an_indeterminate_compare_and_set_applies_only_while_its_condition_holds():
    history = [op(0, 1, writes={"a": "1"}), op(2, INDETERMINATE_END_TIME, {"a": "1"}, {"a": "2"})]
    assert check([*history, op(5, 6, {"a": "2"})]) is Result.LINEARIZABLE
    assert check([*history, op(3, 4, writes={"a": "3"}), op(5, 6, {"a": "2"})]) is Result.NOT_LINEARIZABLE


def test_the_checker_agrees_with_brute_force():
    outcomes = Counter[bool]()
    for seed, history in small_histories(3_000):
        expected = brute_force(history)
        results = {check(group) for group in partition_by_key_group(history).values()}
        assert (results <= {Result.LINEARIZABLE}) == expected, seed
        assert check(history) is (Result.LINEARIZABLE if expected else Result.NOT_LINEARIZABLE), seed
        outcomes[expected] += 1
    assert min(outcomes[True], outcomes[False]) > 500


def test_counterexamples_are_rejected_by_brute_force():
    for seed, history in small_histories(500):
        if not brute_force(history):
            assert not brute_force(shrink(history)), seed


@pytest.mark.parametrize("seed", range(4))
def test_long_concurrent_histories_are_accepted(seed):
    history = valid_history(random.Random(seed), length=2_000, overlap=4, indeterminate=0.002)
    assert check(history) is Result.LINEARIZABLE


def test_a_dirty_read_in_a_long_history_shrinks_to_four_operations():
    history = [
        op(n, n + 0.5, {"k:a": str(n - 1) if n else None}, {"k:a": str(n)}, command="EVAL")
        for n in range(500)
    ]
    history += [
        op(250.6, INDETERMINATE_END_TIME, writes={"k:a": "dirty"}, command="SET", endpoint="plain port 6379"),
        op(250.7, 250.8, {"k:a": "dirty"}, command="GET"),
    ]
    lines = format_counterexample(shrink(history), origin=250).splitlines()
    assert [" ".join(line.split()) for line in lines] == [
        "0.0000 to 0.5000 EVAL: wrote a=250",
        "0.6000 to ? SET at plain port 6379: wrote a=dirty (indeterminate)",
        "0.7000 to 0.8000 GET: read a=dirty",
        "1.0000 to 1.5000 EVAL: read a=250, wrote a=251",
    ]


@pytest.mark.parametrize("limit", [{"memory_bytes_max": 100_000}, {"timeout_s": 0.01}])
def test_search_that_hits_its_limit_returns_unknown(limit):
    history = [*(op(0, 1, writes={"a": str(n)}) for n in range(60)), op(2, 3, {"a": "never written"})]
    assert check(history, **limit) is Result.UNKNOWN


def test_an_unknown_result_is_neither_a_pass_nor_a_violation(monkeypatch):
    monkeypatch.setattr(verdict, "CHECK_TIMEOUT_S", -1.0)
    result = verdict.check_run({}, {}, [], [], acknowledged=True, transactions=[op(0, 1, writes={"a": "1"})])
    assert (result.unknown, result.passed, result.has_violation) == (("a",), False, False)


def test_keys_that_share_a_transaction_form_one_group():
    history = [op(0, 1, {"c": None}, {"b": "1"}), op(0, 1, {"d": None}), op(0, 1, {"a": None, "c": None})]
    assert partition_by_key_group(history) == {"a": [history[0], history[2]], "d": [history[1]]}


def test_a_history_is_saved_as_json_lines():
    file = io.StringIO()
    write_history(
        [op(12, INDETERMINATE_END_TIME, writes={"a": "1"}), op(10, 11, {"a": None}, command="GET")],
        file,
        origin=10,
    )
    assert [json.loads(line) for line in file.getvalue().splitlines()] == [
        {"begin": 0, "end": 1, "reads": {"a": None}, "writes": {}, "command": "GET", "endpoint": ""},
        {"begin": 2, "end": None, "reads": {}, "writes": {"a": "1"}, "command": "", "endpoint": ""},
    ]
