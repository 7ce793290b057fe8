"""An unmodified Celery worker loses no task at the proxy port of a plain port."""

import pytest
from celery import Celery
from celery.contrib.testing.worker import start_worker
from proxy.clusters import HOST, proxied_cluster
from support.waiting import wait_until

TASKS_PER_FAILOVER = 100
FAILOVERS = 3


@pytest.mark.extended("test_commands_at_a_plain_port_run_once_and_in_order")
def test_each_task_runs_once_across_failovers() -> None:
    processed: list[int] = []

    def record(number: int) -> None:
        processed.append(number)

    settings = {"consistency": "acknowledged"}
    with (
        proxied_cluster(nodes=2, replicas=1, has_plain_port=True, settings=settings) as cluster,
        Celery("shop", broker=f"redis://{HOST}:{cluster.single_shard_port}") as app,
    ):
        app.conf.update(task_acks_late=True, task_ignore_result=True)
        task = app.task(shared=False)(record)
        with start_worker(app, perform_ping_check=False, pool="threads", shutdown_timeout=30):
            for failover in range(FAILOVERS):
                for number in range(TASKS_PER_FAILOVER):
                    task.delay(failover * TASKS_PER_FAILOVER + number)
                cluster.kill(cluster.plain_primary())
            wait_until(lambda: len(processed) >= FAILOVERS * TASKS_PER_FAILOVER, "the tasks to finish")
    assert sorted(processed) == list(range(FAILOVERS * TASKS_PER_FAILOVER))
