"""Maintains the publication, if the role may. The follower never alters a table.

Followers only add tables, so that overlapping followers with different tables do not disturb each other. The
exception is a table whose updates fail because it is published.
"""

import logging
from typing import Final

from pycluster.cdc.catalog import Catalog, Relation, read_catalog, read_relation
from pycluster.cdc.connection import Connection
from pycluster.cdc.errors import QueryError
from pycluster.cdc.options import Scope
from pycluster.cdc.plan import (
    PUBLISH_GENERATED_COLUMNS,
    Plan,
    alter_publication,
    create_publication,
    make_plan,
    needs_generated_columns,
    rejects_updates,
)

log = logging.getLogger(__name__)

# A lock timeout, or a table or publication that another session has just created, added or dropped.
_CONCURRENT_DDL: Final = ("55P03", "42710", "23505", "42P01", "3F000", "42704")


def read_plan(control: Connection, scope: Scope) -> Plan:
    """Return what can be followed now. Changes nothing."""
    return make_plan(read_catalog(control, scope), scope)


def prepare_publication(control: Connection, scope: Scope, *, strict: bool) -> Plan:
    """Update the publication as far as the role may, and return the resulting plan.

    Args:
        control: The connection to the primary.
        scope: The tables and schemas.
        strict: Whether to publish nothing if a named table has a problem and none is followed yet.
    """
    plan = repair_publication(control, scope)
    if plan.server_problems or (strict and plan.table_problems and not plan.tables):
        return plan
    if plan.catalog.publication is None and plan.catalog.server.can_create:
        if _begin(control, statement := create_publication(plan.catalog)):
            control.query("COMMIT")
            log.info("ran %s", statement)
        plan = read_plan(control, scope)
    if relations := _addable(plan):
        for relation in relations:
            _alter(control, plan.catalog, relation, "ADD")
        plan = read_plan(control, scope)
    return plan


def repair_publication(control: Connection, scope: Scope) -> Plan:
    """Make the updates of all published tables succeed, as far as the role may. Return the resulting plan."""
    plan = read_plan(control, scope)
    catalog = plan.catalog
    is_owned = catalog.publication is not None and catalog.publication.is_owned
    if is_owned and any(needs_generated_columns(one, catalog) for one in catalog.relations):
        control.query(PUBLISH_GENERATED_COLUMNS)
        log.warning("a replica identity has generated columns; ran %s", PUBLISH_GENERATED_COLUMNS)
        plan = read_plan(control, scope)
    if relations := _removable(plan):
        for relation in relations:
            _alter(control, plan.catalog, relation, "DROP")
        plan = read_plan(control, scope)
    return plan


def has_permitted_changes(plan: Plan) -> bool:
    """Return whether `prepare_publication` has work left, such as a table that was locked."""
    return bool(_removable(plan) or _addable(plan))


def _removable(plan: Plan) -> list[Relation]:
    publication = plan.catalog.publication
    return plan.failing if publication and publication.is_owned else []


def _addable(plan: Plan) -> list[Relation]:
    publication = plan.catalog.publication
    return [one for one in plan.unpublished if one.is_owned] if publication and publication.is_owned else []


def _alter(control: Connection, catalog: Catalog, relation: Relation, action: str) -> None:
    """Add or drop one relation. A transaction that locked several could deadlock with a migration."""
    if not _begin(control, statement := alter_publication(action, [relation])):
        return
    # The statement's lock now blocks DDL, but not writes. The table may have changed before the lock was
    # granted.
    locked = read_relation(control, relation.oid)
    if locked is None or locked.full_name != relation.full_name:
        control.query("ROLLBACK")
    elif action == "DROP":
        control.query("COMMIT")
        log.warning("updates of %s failed without a usable identity; ran %s", relation.full_name, statement)
    elif rejects_updates(locked, catalog):
        control.query("ROLLBACK")
    else:
        control.query("COMMIT")
        log.info("ran %s", statement)


def _begin(control: Connection, statement: str) -> bool:
    """Run a statement in a new transaction. Roll back and return False if concurrent DDL has prevented it."""
    try:
        control.query(f"BEGIN; {statement}")
    except QueryError as exc:
        if exc.sqlstate not in _CONCURRENT_DDL:
            raise
        control.query("ROLLBACK")
        log.info("postponed %s %s", statement, exc)
        return False
    return True
