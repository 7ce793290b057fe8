"""Maintains the publication, if the role may. The follower never alters a table.

Followers only add tables, so that overlapping followers with different tables do not disturb each other. The
exception is a table whose updates fail because it is published.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from typing import Final

from pycluster.cdc.catalog import read_catalog
from pycluster.cdc.connection import Connection
from pycluster.cdc.errors import QueryError, SchemaChangedError
from pycluster.cdc.plan import Plan, Problem, make_plan

log = logging.getLogger(__name__)

_INSUFFICIENT_PRIVILEGE: Final = "42501"


def read_plan(control: Connection, tables: Mapping[str, Sequence[str]]) -> Plan:
    """Return what can be followed now. Changes nothing."""
    return make_plan(read_catalog(control, tables), tables)


def prepare_publication(control: Connection, tables: Mapping[str, Sequence[str]], *, strict: bool) -> Plan:
    """Update the publication as far as the role may, and return the resulting plan.

    Args:
        control: The connection to the primary.
        tables: The wanted columns of each table.
        strict: Whether to publish nothing unless all tables can be followed.
    """
    plan = read_plan(control, tables)
    if plan.removals:
        plan = _apply(control, tables, plan, plan.removals)
    if plan.additions and not plan.server_problems and not (strict and plan.table_problems):
        plan = _apply(control, tables, plan, plan.additions)
    return plan


def _apply(
    control: Connection, tables: Mapping[str, Sequence[str]], plan: Plan, problems: Sequence[Problem]
) -> Plan:
    statements = " ".join(statement for one in problems for statement in one.statements)
    try:
        control.query(f"BEGIN; {statements}")
    except QueryError as exc:
        if exc.sqlstate != _INSUFFICIENT_PRIVILEGE:
            raise
        control.query("ROLLBACK")
        return plan
    # The statements' locks now block DDL, but not writes. A replica identity may have been lost before them.
    changed = read_plan(control, tables)
    if any(one not in plan.removals for one in changed.removals):
        raise SchemaChangedError("a table has changed while it was being published")
    control.query("COMMIT")
    log.warning("%s; ran %s", "; ".join(one.message for one in problems), statements)
    return changed
