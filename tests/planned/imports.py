"""A step that imports a Redis server's data into the cluster."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import redis
from planned.trial import Trial
from support.real_server import wait_for_ping

KEYS = 2_000


def import_from_redis(trial: Trial) -> None:
    """Run `import`. If it reports success, all keys must have been copied."""
    with _source(trial.spare_port, trial.cli.path.parent) as source:
        data = {f"copied:{number}": str(number) for number in range(KEYS)}
        source.mset(data)
        target_args = ("--plain-port", str(trial.plain_port)) if trial.plan.is_plain else ()
        is_done = trial.command("import", f"redis://127.0.0.1:{trial.spare_port}", "--replace", *target_args)
        if trial.plan.is_plain:
            # An import into a port replaces all of its data.
            with trial.writer.paused():
                trial.writer.forget()
        if is_done:
            trial.writer.expect(data)


@contextmanager
def _source(port: int, folder: Path) -> Iterator[redis.Redis]:
    args = ["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", str(folder)]
    with subprocess.Popen(args, stdout=subprocess.DEVNULL) as process, redis.Redis(port=port) as client:
        try:
            wait_for_ping(client)
            yield client
        finally:
            process.kill()
