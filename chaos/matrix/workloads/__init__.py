"""The workloads of the matrix. To add one, subclass `Workload` and register it here."""

from collections.abc import Mapping

from pycluster.chaos.matrix.workloads.base import Workload
from pycluster.chaos.matrix.workloads.busy import BusyApplication
from pycluster.chaos.matrix.workloads.caches import Guards, TaggedCaches
from pycluster.chaos.matrix.workloads.compression import CompressedCache
from pycluster.chaos.matrix.workloads.coordination import Counters, Limiters, Locks
from pycluster.chaos.matrix.workloads.data_types import Filters, Search
from pycluster.chaos.matrix.workloads.defaults import Backlog, Sessions
from pycluster.chaos.matrix.workloads.django_cache import DjangoDeletions, DjangoNearCache
from pycluster.chaos.matrix.workloads.expiring import ExpiringKeys
from pycluster.chaos.matrix.workloads.interpreters import Interpreters
from pycluster.chaos.matrix.workloads.memcached import Memcached
from pycluster.chaos.matrix.workloads.memory import FullCache
from pycluster.chaos.matrix.workloads.messaging import Queues, Subscriptions
from pycluster.chaos.matrix.workloads.postgres import FollowedRows
from pycluster.chaos.matrix.workloads.registers import Registers
from pycluster.chaos.matrix.workloads.scans import CollectionScans, Cursors, KeyScans, Scripts
from pycluster.chaos.matrix.workloads.settings import Settings
from pycluster.chaos.matrix.workloads.tracking import Tracking

WORKLOADS: Mapping[str, type[Workload]] = {
    "queues": Queues,
    "backlog": Backlog,
    "sessions": Sessions,
    "locks": Locks,
    "limiters": Limiters,
    "counters": Counters,
    "registers": Registers,
    "scans": KeyScans,
    "members": CollectionScans,
    "cursors": Cursors,
    "scripts": Scripts,
    "caches": TaggedCaches,
    "guards": Guards,
    "busy": BusyApplication,
    "compressed": CompressedCache,
    "memory": FullCache,
    "postgres": FollowedRows,
    "tracking": Tracking,
    "pubsub": Subscriptions,
    "search": Search,
    "filters": Filters,
    "expiring": ExpiringKeys,
    "settings": Settings,
    "memcached": Memcached,
    "wsgi": Interpreters,
    "django": DjangoNearCache,
    "django-deletions": DjangoDeletions,
}
