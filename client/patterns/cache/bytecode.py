"""Splits a function's bytecode into statements, for the checks of wrappers, which may have no source."""

import dis
import itertools
import types
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final, NamedTuple

_STATEMENT_ENDS: Final = ("STORE", "POP_TOP", "RETURN_VALUE", "RAISE_VARARGS")
_INSIDE_EXPRESSION: Final = ("NOT_TAKEN", "FOR_ITER", "POP_ITER", "SWAP")
"""These precede the ``POP_TOP`` of ``a or b``, and the stores of a comprehension."""


class Operation(NamedTuple):
    """An instruction. The opnames ``LOAD`` and ``STORE`` stand for every access to a variable."""

    opname: str
    value: Any


def changes_dict(statement: Sequence[Operation], dicts: Collection[str]) -> bool:
    """Return whether a statement assigns or updates one of the variables in ``dicts``."""
    for at, one in enumerate(statement):
        if one.opname in ("LOAD", "LOAD_ATTR", "STORE") and one.value in dicts:
            rest = statement[at + 1 :]
            if (
                one.opname == "STORE"
                or rest[0] in (("LOAD_ATTR", "update"), ("LOAD_ATTR", "setdefault"))
                or (rest[-1].opname == "STORE_SUBSCR" and _is_one_value(rest[:-1]))
            ):
                return True
    return False


def _is_one_value(operations: Sequence[Operation]) -> bool:
    """Return whether the operations are a variable or a constant, with any attributes and calls of them."""
    return bool(operations) and all(one.opname == "LOAD_ATTR" or one == ("CALL", 0) for one in operations[1:])


def statements_of(code: types.CodeType) -> Iterator[list[Operation]]:
    """Split code, including nested functions, into statements. A condition joins the next statement."""
    statement = list[Operation]()
    for one in itertools.chain.from_iterable(map(_operations_of, dis.get_instructions(code))):
        is_inside = bool(statement) and statement[-1].opname in _INSIDE_EXPRESSION
        statement.append(one)
        if one.opname.startswith(_STATEMENT_ENDS) and not is_inside:
            yield statement
            statement = []
        elif isinstance(one.value, types.CodeType):
            yield from statements_of(one.value)


def _operations_of(instruction: dis.Instruction) -> list[Operation]:
    opname = instruction.opname
    if opname == "LOAD_GLOBAL":
        return [Operation("LOAD", instruction.argval)]
    kinds = [word for word in opname.split("_") if word in ("LOAD", "STORE")]
    if kinds and (names := variables_of(instruction)):  # one instruction can access two variables
        return [Operation(kind, name) for kind, name in zip(kinds, names, strict=False)]
    value = instruction.argrepr if opname == "BINARY_OP" else instruction.argval
    return [] if opname == "EXTENDED_ARG" else [Operation(opname, value)]


def variables_of(instruction: dis.Instruction) -> tuple[str, ...]:
    """Return the local and captured variables that an instruction accesses."""
    if instruction.opcode not in dis.haslocal and instruction.opcode not in dis.hasfree:
        return ()
    return instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
