"""Scripts return the same results and errors on pycluster and Valkey."""

import os

import pytest
from differential import script_cases as cases
from differential.examples import EXAMPLES_VARIABLE, scaled
from differential.generated_scripts import scripts
from differential.pair import MismatchError, Pair

SEEDS = int(os.environ.get(EXAMPLES_VARIABLE) or scaled(40))


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize(
    "texts",
    [
        cases.VALUES,
        cases.CALLS,
        cases.ERRORS,
        cases.SANDBOX,
        cases.LANGUAGE,
        cases.LIBRARIES,
        cases.FLAGS,
    ],
    ids=["values", "calls", "errors", "sandbox", "language", "libraries", "flags"],
)
def test_scripts_match_valkey(pair: Pair, texts: list[str], resp: int) -> None:
    calls = [
        (name, text.encode(), b"1", b"key", b"argument") for text in texts for name in (b"EVAL", b"EVAL_RO")
    ]
    pair.check([argv for call in calls for argv in ((b"DEL", b"key"), call)], resp=resp)


@pytest.mark.parametrize("resp", [2, 3])
def test_generated_scripts_match_valkey(pair: Pair, resp: int) -> None:
    for seed in range(SEEDS):
        commands = scripts(seed)
        try:
            pair.check(commands, resp=resp)
        except MismatchError as exc:
            texts = [
                f"{number}> {argv[1].decode()}"
                for number, argv in enumerate(commands, 1)
                if argv[0] == b"EVAL"
            ]
            pytest.fail("\n".join([str(exc), f"All scripts of seed {seed}:", *texts]))


def test_script_cache_and_evalsha_match_valkey(pair: Pair) -> None:
    digest = b"e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
    pair.check(
        [
            (b"SCRIPT", b"FLUSH"),
            (b"SCRIPT", b"EXISTS", digest),
            (b"EVALSHA", digest, b"0"),
            (b"SCRIPT", b"LOAD", b"return 1"),
            (b"SCRIPT", b"LOAD", b"return ="),
            (b"SCRIPT", b"LOAD"),
            (b"SCRIPT", b"EXISTS", digest, digest.upper(), b"x"),
            (b"SCRIPT", b"SHOW", digest),
            (b"EVALSHA", digest, b"0"),
            (b"EVALSHA", digest.upper(), b"0"),
            (b"EVALSHA_RO", digest, b"0"),
            (b"EVALSHA", b"x", b"0"),
            (b"EVALSHA", digest, b"x"),
            (b"EVALSHA", digest, b"-1"),
            (b"EVALSHA", digest, b"2", b"a"),
            (b"EVAL", b"return 1", b"2", b"a"),
            (b"EVAL", b"return #KEYS + 10 * #ARGV", b"2", b"a", b"b", b"c", b"d", b"e"),
            (b"EVALSHA", digest),
            (b"MULTI",),
            (b"EVAL", b"return redis.call('INCR', 'k')", b"0"),
            (b"EVALSHA", digest, b"0"),
            (b"EVAL", b"error('x')", b"0"),
            (b"EXEC",),
            (b"SCRIPT", b"FLUSH", b"ASYNC"),
            (b"SCRIPT", b"EXISTS", digest),
        ]
    )
