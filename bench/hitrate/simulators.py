"""Cache simulators with a capacity in entries: libcachesim, and Caffeine if Java is installed."""

import shutil
import subprocess
from array import array
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from tempfile import NamedTemporaryFile

import attrs

from pycluster.bench.errors import BenchError
from pycluster.bench.hitrate.traces import Trace
from pycluster.bench.servers import REPOSITORY_ROOT

LIBCACHESIM_POLICIES = {
    "LRU": "LRU",
    "LFU": "LFU",
    "ARC": "ARC",
    "SIEVE": "Sieve",
    "S3-FIFO": "S3FIFO",
    "Belady": "Belady",
}
_CAFFEINE_MAVEN_ARTIFACT = "com.github.ben-manes.caffeine:caffeine:3.2.3"
_CAFFEINE_JAR_PATH = REPOSITORY_ROOT / "build" / "caffeine.jar"
_REPLAY_SOURCE_PATH = Path(__file__).with_name("Replay.java")
_TIMEOUT_S = 300.0


@attrs.frozen
class SimulatedCache:
    """An eviction policy simulated by libcachesim."""

    name: str

    def missing_dependency(self) -> str:
        """Return the dependency to install, or an empty string if none is missing."""
        return "" if find_spec("libcachesim") else "pip install libcachesim"

    def count_hits(self, trace: Trace, entries: int) -> int | None:
        """Return the number of hits, or None if the trace has variable value sizes."""
        if trace.has_mixed_values:
            return None
        simulator = import_module("libcachesim")
        with NamedTemporaryFile(suffix=".oracleGeneral") as file:
            file.write(trace.oracle_general)
            file.flush()
            reader = simulator.TraceReader(file.name, simulator.TraceType.ORACLE_GENERAL_TRACE)
            cache = getattr(simulator, LIBCACHESIM_POLICIES[self.name])(entries)
            miss_ratio, _ = cache.process_trace(reader)
        return round((1 - float(miss_ratio)) * len(trace.keys))


@attrs.frozen
class Caffeine:
    """Caffeine, the reference implementation of W-TinyLFU."""

    name: str = "Caffeine"

    def missing_dependency(self) -> str:
        """Return the dependency to install, or an empty string if none is missing."""
        if shutil.which("java") is None:
            return "Java 11 (Debian: default-jdk-headless)"
        return (
            ""
            if _CAFFEINE_JAR_PATH.exists()
            else f"{_CAFFEINE_MAVEN_ARTIFACT} as {_CAFFEINE_JAR_PATH.relative_to(REPOSITORY_ROOT)}"
        )

    def count_hits(self, trace: Trace, entries: int) -> int | None:
        """Return the number of hits, or None if the trace has variable value sizes.

        Raises:
            BenchError: Java failed. The message includes its stderr.
        """
        if trace.has_mixed_values:
            return None
        keys = array("I", trace.keys)
        # Java reads big-endian integers.
        keys.byteswap()
        argv = ["java", "-cp", str(_CAFFEINE_JAR_PATH), str(_REPLAY_SOURCE_PATH), str(entries)]
        result = subprocess.run(
            argv, input=keys.tobytes(), capture_output=True, timeout=_TIMEOUT_S, check=False
        )
        if result.returncode:
            raise BenchError(f"caffeine: {result.stderr.decode(errors='replace').strip()}")
        return int(result.stdout)
