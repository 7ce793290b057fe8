"""Settings and users that a client changes at a plain port or a proxy port, which must survive all events."""

import threading
from weakref import WeakKeyDictionary

from pycluster.chaos.matrix.deployments import Deployment
from pycluster.chaos.matrix.invariants import Register, ViolationError
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.workloads.base import Circumstances, Workload

# Ports that share their nodes change different harmless settings.
_SETTINGS = {
    Port.PLAIN: "slowlog-max-len",
    Port.RELAY: "acllog-max-len",
    Port.PROXY: "slowlog-log-slower-than",
    Port.REDIS: "slowlog-max-len",
    Port.CACHE: "slowlog-max-len",
}
# The cluster commits one change at a time. On a slow machine, concurrent changes would time out in its queue,
# and their retries would keep that queue full.
_CHANGE_LOCK = threading.Lock()
_CHANGED: WeakKeyDictionary[Deployment, dict[Port, Register]] = WeakKeyDictionary()
"""Events that share a cluster also share its changes, which cost as much CPU time as the rest of an event."""


class Settings(Workload):
    """A setting, a new user and a deleted user that an application changes once, at its start."""

    ports = frozenset(_SETTINGS)
    needs_admin = True

    def prepare(self) -> None:
        self._client, self._name = self.connect(protocol=2), _SETTINGS[self.port]
        self._kept, self._deleted = f"kept-{self.port}", f"deleted-{self.port}"
        with _CHANGE_LOCK:
            changed = _CHANGED.setdefault(self.deployment, {})
            if self.port not in changed:
                changed[self.port] = self._make_changes()
            self._setting = changed[self.port]

    def _make_changes(self) -> Register:
        setting, value = Register(self._name), str(self.rng.randrange(100_000, 1_000_000))
        with setting.writing(value):
            self._client.execute("CONFIG", "SET", self._name, value)
        for user in (self._kept, self._deleted):
            self._client.execute("ACL", "SETUSER", user, "off")
        self._client.execute("ACL", "DELUSER", self._deleted)
        return setting

    def step(self) -> None:
        self._setting.check(self._client.execute("CONFIG", "GET", self._name)[1])
        users = self._client.execute("ACL", "USERS")
        if self._kept not in users:
            raise ViolationError(f"user {self._kept} is missing")
        if self._deleted in users:
            raise ViolationError(f"user {self._deleted} exists again")

    def verify(self, circumstances: Circumstances) -> None:
        self.step()
