"""Finds nodes that differ from a cluster-wide setting, for `doctor`. No I/O."""

import shlex
from collections.abc import Collection, Iterable, Iterator

from pycluster.supervisor.look.common_settings import HIDDEN, SeenSetting
from pycluster.supervisor.look.findings import Finding
from pycluster.supervisor.look.remedies import Remedy, Words


def in_settings(
    seen: Iterable[SeenSetting], passed_over: Collection[str], refusing: Collection[str], words: Words
) -> Iterator[Finding]:
    """Find nodes whose value differs from the cluster-wide one.

    This is a problem on the nodes in `refusing`, which failed to apply the value. Elsewhere it results from
    CONFIG SET and is only a note. The nodes in `passed_over` may override settings and are skipped.
    """
    for each in seen:
        for node, value in each.others.items() if each.is_common else ():
            if node not in passed_over:
                wanted = each.value or "none"
                command = words(f"config set {each.name} {shlex.quote(each.value)}")
                action = "apply the cluster-wide value again"
                if each.value == HIDDEN:
                    command, action = (
                        words(f"config set {each.name} VALUE"),
                        f"{action}, replacing VALUE with it",
                    )
                yield Finding(
                    kind="settings",
                    where=node,
                    problem=f"{each.name} is {value or 'none'}, but the cluster-wide value is {wanted}",
                    remedy=Remedy(action, command, needs_supervisor=True),
                    is_note=node not in refusing,
                )
