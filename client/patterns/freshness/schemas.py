"""Resolves table names as a value's loader does, for applications with one schema per tenant.

A hit runs no query, so it cannot know the loader's ``search_path``. If a name is ambiguous, a load stores the
resolved table under a second key, which later calls read first. That key is only a hint. A value is valid
only for the tags that it was stored with, and each load verifies those tags.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import attrs

from pycluster.client.patterns.freshness.coverage import check_tenant
from pycluster.client.patterns.freshness.loads import Load, running_loads
from pycluster.client.patterns.freshness.rows import Dependency
from pycluster.client.patterns.steps.keys import same_slot_key
from pycluster.client.patterns.steps.steps import Send, Steps, read_request, write_request

type Resolution = Mapping[str, Sequence[str]]
"""Maps each name in a value's dependencies to the full names of the tables that it resolves to."""

HINT_TTL_MIN_MS: Final = 60_000


def is_ambiguous(dependency: Dependency) -> bool:
    """Return whether the loader may resolve the dependency's table differently from the follower."""
    tracker, name = dependency.tracker, dependency.selection.table
    subscription = tracker.subscription
    return subscription is not None and (name in subscription.ambiguous_names or name in tracker.moved_names)


def has_no_default(dependency: Dependency) -> bool:
    """Return whether the dependency's table can be resolved only by running the loader."""
    subscription, name = dependency.tracker.subscription, dependency.selection.table
    return subscription is not None and name not in subscription.tables_by_name and is_ambiguous(dependency)


def read_resolution(key: str) -> Steps[Resolution]:
    """Return the resolution of the last load of a value. It is empty if it is missing or unreadable."""
    raw = yield Send(read_request("GET", _hint_key(key)))
    try:
        return {name: [str(one) for one in tables] for name, tables in json.loads(raw).items() if tables}
    except ValueError, TypeError, AttributeError:
        return {}


def write_resolution(key: str, resolution: Resolution, ttl_ms: int) -> Steps[None]:
    """Store a resolution, for longer than a value with this TTL."""
    expiry = ("PX", max(2 * ttl_ms, HINT_TTL_MIN_MS))
    yield Send(write_request("SET", _hint_key(key), json.dumps(resolution), *expiry, repeatable=True))


def resolve(dependencies: Sequence[Dependency], resolution: Resolution) -> Iterator[Dependency]:
    """Yield the dependencies on the resolved tables. The running loads depend on the same tables."""
    for dependency in dependencies:
        name = dependency.selection.table
        if name not in resolution:
            yield dependency
        for table in resolution.get(name, ()):
            yield attrs.evolve(dependency, selection=attrs.evolve(dependency.selection, table=table))
            for load in running_loads.get():
                load.add_table(name, table)


def verify(dependencies: Sequence[Dependency], planned: Resolution | None, load: Load) -> bool:
    """Return whether the checked tags cover every table that a load has read.

    ``planned`` is None if no name was ambiguous when the call started.
    """
    is_covered = True
    for dependency in dependencies:
        tracker, name = dependency.tracker, dependency.selection.table
        if (subscription := tracker.subscription) is None:
            continue
        check_tenant(load, tracker, load.tables[name] - {name})
        default = subscription.tables_by_name.get(name)
        expected = (planned or {}).get(name, [name if default is None else default.name])
        if not load.tables[name] and name in subscription.ambiguous_names:
            is_covered = False
            tracker.warn_once(
                f"not caching a value, because its loader has used no watched connection that shows which "
                f"schema's table {name} it reads; pass SCHEMA.{name} to rows(), or use Database.watch"
            )
        elif not load.tables[name].issubset(expected):
            is_covered = False
            tracker.moved_names.add(name)
            if planned is None:  # calls reuse their checks until the subscription is another object
                tracker.subscription = attrs.evolve(subscription)
    return is_covered


def _hint_key(key: str) -> str:
    return same_slot_key(key, ":schemas")
