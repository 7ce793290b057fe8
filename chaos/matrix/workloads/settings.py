"""``CONFIG SET`` at the ports of a plain port's shard, where it must survive failovers."""

from pycluster.chaos.matrix.invariants import Register
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.workloads.base import Circumstances, Workload

# The ports share their nodes, so each changes its own harmless setting.
_SETTINGS = {
    Port.PLAIN: "slowlog-max-len",
    Port.RELAY: "acllog-max-len",
    Port.PLAIN_PROXY: "slowlog-log-slower-than",
}


class Settings(Workload):
    """A setting that an application changes once, at its start."""

    ports = frozenset(_SETTINGS)

    def prepare(self) -> None:
        self._client, self._name = self.connect(protocol=2), _SETTINGS[self.port]
        self._setting, self._seen = Register(self._name), set[str]()
        value = str(self.rng.randrange(100_000, 1_000_000))
        with self._setting.writing(value):
            self._client.execute("CONFIG", "SET", self._name, value)

    def step(self) -> None:
        self._seen.add(self._client.execute("CONFIG", "GET", self._name)[1])

    def verify(self, circumstances: Circumstances) -> None:
        # As in Redis, the change is kept in memory only.
        if not circumstances.plain_primary_reloaded:
            for value in self._seen:
                self._setting.check(value)
