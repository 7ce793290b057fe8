"""The keys that the cluster's own tools poll, whether or not they exist."""

from typing import Final

from pycluster.supervisor.diagnostics.write_safety import RECOVERED_COUNTS_KEY
from pycluster.supervisor.duties.follower_reports import REPORTS_KEY

POLLED_KEYS: Final = frozenset({REPORTS_KEY, RECOVERED_COUNTS_KEY})
