"""Makes a task take part in the transactions of its worker threads. Importing this module installs the hook.

FastAPI runs each ``def`` dependency and endpoint in a separate copy of the request's context. Without the
hook, an endpoint would not know the session that a dependency has created.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

import anyio.to_thread

from pycluster.client.patterns.database.transactions import joined_transactions


def _install() -> None:
    run_sync = anyio.to_thread.run_sync

    @functools.wraps(run_sync)
    async def run_and_join(func: Callable[..., Any], *args: Any, **options: Any) -> Any:
        joined = before = joined_transactions.get()

        def run() -> Any:
            nonlocal joined
            try:
                return func(*args)
            finally:
                joined = joined_transactions.get()

        try:
            return await run_sync(run, **options)
        finally:
            if joined is not before:
                joined_transactions.set(joined)

    anyio.to_thread.run_sync = run_and_join  # type: ignore[assignment]


_install()
