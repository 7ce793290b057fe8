"""Creates search indexes in a target, and records those that cannot be created."""

import itertools
import time
from collections.abc import Callable

import attrs

from pycluster.client import Cluster, ResponseError
from pycluster.transfer.replies import decode, reply_to_dict
from pycluster.transfer.search.definitions import Definitions, Synonyms, read_definitions
from pycluster.transfer.search.steps import CommandSteps, run_blocking
from pycluster.transfer.wording import join_counted

BACKFILL_POLL_INTERVAL_S = 0.1
OUT_OF_MEMORY_REASON = "it is defined, but its backfill is paused until you raise the target's maxmemory"
MISSING_INDEX_HINT = "create an index of that name in the cluster with FT.CREATE"


@attrs.define
class IndexCopier:
    """Makes a target's indexes match the definitions of a source, which may change between calls.

    Attributes:
        replace: Whether to overwrite the target's own indexes and aliases that have the same name.
        warn: Called once with each distinct warning.
        copied: The source's definition of each index that this copier has created.
        copied_aliases: The index of each alias that this copier has created or repointed.
        missing: The reason for each index or alias of the source that the target lacks.
    """

    replace: bool
    warn: Callable[[str], None]
    copied: dict[bytes, tuple[bytes, ...]] = attrs.field(factory=dict, init=False)
    missing: dict[bytes, str] = attrs.field(factory=dict, init=False)
    copied_aliases: dict[bytes, bytes] = attrs.field(factory=dict, init=False)
    _warnings: set[str] = attrs.field(factory=set, init=False)

    @property
    def copied_names(self) -> str:
        """The names of the created indexes for a message, or an empty string."""
        return join_counted([decode(name) for name in sorted(self.copied)])

    @property
    def alias_descriptions(self) -> list[str]:
        """The created and repointed aliases for a message, each as `alias -> index`."""
        return [f"{decode(alias)} -> {decode(name)}" for alias, name in sorted(self.copied_aliases.items())]

    @property
    def failure_reason(self) -> str:
        """A message that names everything the target lacks, or an empty string."""
        return "; ".join(_describe_missing(name, reason) for name, reason in self.missing.items())

    def copy(self, source: Definitions) -> CommandSteps[None]:
        """Create, replace and drop indexes in the target. Dropping an index never deletes its keys."""
        for warning in source.warnings:
            self._warn_once(warning)
        self.missing = {}
        if not source.is_listed or not (source.indexes or source.unreadable or self.copied):
            return
        target = yield from read_definitions()
        for alias in (self.copied_aliases.keys() - source.aliases.keys()) & target.aliases.keys():
            del target.aliases[alias], self.copied_aliases[alias]
            yield ("FT.ALIASDEL", alias)
        for name in self.copied.keys() - source.indexes.keys() - source.unreadable.keys():
            del self.copied[name]
            if name in target.indexes:
                yield ("FT.DROPINDEX", name)
        for name, reason in source.unreadable.items():
            self._record_failure(name, reason, exists=name in target.indexes)
        for name, args in source.indexes.items():
            try:
                yield from self._copy_index(name, args, source.synonyms.get(name, set()), target)
            except ResponseError as exc:
                self._record_failure(name, f"the target rejected it: {exc}", exists=name in target.indexes)
        yield from self._copy_aliases(source, target)

    def _copy_index(
        self, name: bytes, args: tuple[bytes, ...], synonyms: Synonyms, target: Definitions
    ) -> CommandSteps[None]:
        existing, existing_synonyms = target.indexes.get(name), target.synonyms.get(name, set())
        # Only dropping the index removes a synonym.
        has_other_synonyms = not existing_synonyms <= synonyms
        if existing is None:
            yield ("FT.CREATE", name, *args)
        elif args in (existing, self.copied.get(name)) and not has_other_synonyms:
            yield from _add_synonyms(name, synonyms - existing_synonyms)
            return
        elif not self.replace and name not in self.copied:
            self._warn_once(
                f"the target keeps its own search index {decode(name)!r}: use --replace to overwrite it"
            )
            return
        else:
            yield ("FT.DROPINDEX", name)
            try:
                yield from _recreate(name, args, target)
            except ResponseError:
                yield from _recreate(name, existing, target)
                yield from _add_synonyms(name, existing_synonyms)
                raise
        self.copied[name] = args
        yield from _add_synonyms(name, synonyms)

    def _copy_aliases(self, source: Definitions, target: Definitions) -> CommandSteps[None]:
        for alias, name in source.aliases.items():
            if name in self.missing or target.aliases.get(alias) == name:
                continue
            if alias in target.aliases and not self.replace and alias not in self.copied_aliases:
                self._warn_once(
                    f"the target keeps its own index alias {decode(alias)!r}: use --replace to overwrite it"
                )
                continue
            try:
                yield ("FT.ALIASUPDATE", alias, name)
                self.copied_aliases[alias] = name
            except ResponseError as exc:
                self._record_failure(alias, f"the target rejected this alias: {exc}", exists=False)

    def wait_for_backfill(self, target: Cluster[bytes]) -> None:
        """Block until the created indexes are complete. Raises ClusterError."""
        while run_blocking(target, self.is_backfilling()):
            time.sleep(BACKFILL_POLL_INTERVAL_S)

    def is_backfilling(self) -> CommandSteps[bool]:
        """Return whether the target is still indexing existing keys for one of the created indexes.

        An index that cannot be completed is recorded in `missing`.
        """
        for name in self.copied:
            try:
                info = reply_to_dict((yield ("FT.INFO", name)))
            except ResponseError:
                continue  # a flush has dropped the index
            fields = {decode(field): value for field, value in info.items()}
            if "OOM failure" in map(decode, reply_to_dict(fields.get("Index Errors", [])).values()):
                self.missing[name] = OUT_OF_MEMORY_REASON
            elif float(fields.get("indexing", 0)):
                return True
        return False

    def _record_failure(self, name: bytes, reason: str, *, exists: bool) -> None:
        if exists:
            self._warn_once(f"{_describe_missing(name, reason)}; the target keeps its own index of that name")
        else:
            self.missing[name] = reason

    def _warn_once(self, warning: str) -> None:
        if warning not in self._warnings:
            self._warnings.add(warning)
            self.warn(warning)


def _recreate(name: bytes, args: tuple[bytes, ...], target: Definitions) -> CommandSteps[None]:
    """Create an index that has just been dropped, and the aliases that were dropped with it."""
    yield ("FT.CREATE", name, *args)
    for alias, index in target.aliases.items():
        if index == name:
            yield ("FT.ALIASUPDATE", alias, name)


def _add_synonyms(name: bytes, synonyms: Synonyms) -> CommandSteps[None]:
    for group, pairs in itertools.groupby(sorted(synonyms), key=lambda pair: pair[0]):
        yield ("FT.SYNUPDATE", name, group, *(word for _, word in pairs))


def _describe_missing(name: bytes, reason: str) -> str:
    return f"search index {decode(name)!r} was not copied: {reason}"
