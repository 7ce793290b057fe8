"""The settings that together decide which keys a node evicts."""

from pycluster.supervisor.configuration.memory import POLICY_SETTING

PROTECT_SETTING = "eviction-protect"
EVICTION_SETTINGS = ("maxmemory", POLICY_SETTING, PROTECT_SETTING)
