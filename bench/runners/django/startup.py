"""Measures the import of a cache backend and its first call, each in a new interpreter."""

import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pycluster.bench.errors import BenchError
from pycluster.bench.runners.django.backends import OURS, cache_alias
from pycluster.bench.runners.django.cases import BASELINE, FIRST_CALL, Case, Result
from pycluster.bench.runners.django.site import Times
from pycluster.bench.servers import temporary_directory

_PROGRAM = """
import json, sys, time, types
params, call, checkout = json.loads(sys.argv[1])
if checkout:
    sys.modules["pycluster"] = types.ModuleType("pycluster")
    sys.modules["pycluster"].__path__ = [checkout, checkout + "/package"]
start_s, cpu_start_s = time.perf_counter(), time.process_time()
import asyncio
from django.conf import settings
from django.core.cache import caches
settings.configure(CACHES={"default": params})
cache = caches["default"]
if type(cache).__name__ == "RedisCache":
    import redis  # Django defers this import until the first call
if call == "get":
    cache.get("key")
elif call == "aget":
    asyncio.run(cache.aget("key"))
print(time.perf_counter() - start_s, time.process_time() - cpu_start_s)
"""


def measure_startup(
    case: Case, python: str, caches: Mapping[str, Any], lap_count: int, baseline: Path | None
) -> Result:
    """Run a warm-up, which compiles the modules, and ``lap_count`` laps per backend. Raises `BenchError`."""
    call = ("aget" if case.is_async else "get") if case.name == FIRST_CALL else None
    laps: dict[str, list[Times]] = {name: [] for name in (OURS, *([BASELINE] if baseline else case.peers))}
    with temporary_directory() as bytecode:
        variables = os.environ | {"PYTHONPYCACHEPREFIX": str(bytecode), "PYTHONDONTWRITEBYTECODE": ""}
        for _ in range(1 + lap_count):
            for backend, times in laps.items():
                name, checkout = (OURS, str(baseline)) if backend == BASELINE else (backend, None)
                argument = json.dumps([caches[cache_alias(name, has_tls=case.has_tls)], call, checkout])
                argv = [python, "-c", _PROGRAM, argument]
                done = subprocess.run(argv, capture_output=True, text=True, check=False, env=variables)
                if done.returncode:
                    raise BenchError(f"the start of {backend} failed: {done.stderr.strip()}")
                times.append(Times(*(float(seconds) * 1e6 for seconds in done.stdout.split())))
    return Result({backend: times[1:] for backend, times in laps.items()})
