"""Work that is identical for every node, and is therefore done once before forking."""

from pycluster.cluster.messages import incarnations, local, pubsub
from pycluster.cluster.wire import codec_of
from pycluster.node.setting_facts import facts_by_name


def warm_startup_caches() -> None:
    """Warm the caches that each node would otherwise fill during startup."""
    facts_by_name()
    for module in (local, pubsub, incarnations):
        for kind in vars(module).values():
            if isinstance(kind, type) and local.is_message_class(kind):
                codec_of(kind)
