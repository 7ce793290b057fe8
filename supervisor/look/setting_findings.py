"""Finds nodes that lack a setting which all hosts have in common, for `doctor`. No I/O."""

import shlex
from collections.abc import Collection, Iterable, Iterator

from pycluster.supervisor.look.common_settings import HIDDEN, SeenSetting
from pycluster.supervisor.look.findings import Finding
from pycluster.supervisor.look.remedies import Remedy, Words


def in_settings(
    seen: Iterable[SeenSetting], passed_over: Collection[str], refusing: Collection[str], words: Words
) -> Iterator[Finding]:
    """Find nodes with another value: that is a problem if they are ``refusing`` the common one, and otherwise
    the work of a CONFIG SET.

    ``passed_over`` are the names of nodes that may have settings of their own.
    """
    for each in seen:
        for node, value in each.others.items() if each.is_common else ():
            if node not in passed_over:
                wanted = each.value or "none"
                command = words(f"config set {each.name} {shlex.quote(each.value)}")
                action = "apply the cluster-wide value again"
                if each.value == HIDDEN:
                    command, action = words(f"config set {each.name} VALUE"), f"{action}, in place of VALUE"
                yield Finding(
                    kind="settings",
                    where=node,
                    problem=f"its {each.name} is {value or 'none'}, and all hosts were given {wanted}",
                    remedy=Remedy(action, command, needs_supervisor=True),
                    is_note=node not in refusing,
                )
