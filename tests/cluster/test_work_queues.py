"""Work queues on a cluster through redis-py, built on blocking lists and on a stream."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from support.threads import run_concurrently
from support.waiting import attempts_until_timeout, wait_until

# How long a worker blocks before it checks for completion. Shorter than redis-py's reply timeout.
BLOCK_MS = 200
BLOCK_S = BLOCK_MS / 1_000

# redis-py's commands and connections are untyped.
type Client = Any
type Connection = Any
type Connect = Callable[[int], Client]


# --- list-based work queue

STOP = "stop"


def work_on_list(client: Client, worker: str) -> list[str]:
    """Process jobs until `STOP` arrives. Each job stays in the worker's processing list until it is done."""
    processing = f"{{jobs}}:in-hand:{worker}"
    taken: list[str] = []
    for _ in attempts_until_timeout("processing the job queue"):
        job = client.blmove("{jobs}:waiting", processing, BLOCK_S, "LEFT", "RIGHT")
        if job is None:
            continue
        with client.pipeline(transaction=True) as done:
            done.lrem(processing, 1, job)
            done.rpush("{jobs}:done", job)
            assert done.execute()[0] == 1
        if job == STOP:
            break
        taken.append(job)
    return taken


@pytest.mark.extended
def test_blocking_list_queue_processes_every_job_exactly_once(connect: Connect) -> None:
    producers = [connect(node_index) for node_index in range(3)]
    workers = [connect(node_index) for node_index in range(3, 6)]
    jobs = [[f"{node_index}-{number:03}" for number in range(60)] for node_index in range(3)]

    def produce(node_index: int) -> list[str]:
        for job in jobs[node_index]:
            producers[node_index].rpush("{jobs}:waiting", job)
        return []

    with ThreadPoolExecutor(1) as pool:
        working = pool.submit(
            run_concurrently,
            *(lambda n=n, client=client: work_on_list(client, str(n)) for n, client in enumerate(workers)),
        )
        run_concurrently(*(lambda node_index=node_index: produce(node_index) for node_index in range(3)))
        producers[0].rpush("{jobs}:waiting", *[STOP] * len(workers))
        taken = working.result()

    all_jobs = sorted(job for part in jobs for job in part)
    assert sorted(job for part in taken for job in part) == all_jobs
    assert sorted(producers[0].lrange("{jobs}:done", 0, -1)) == all_jobs + [STOP] * len(workers)
    # Each worker receives each producer's jobs in order.
    for part in taken:
        for producer in "012":
            producer_jobs = [job for job in part if job.startswith(producer)]
            assert producer_jobs == sorted(producer_jobs)
    assert producers[0].exists("{jobs}:waiting", *[f"{{jobs}}:in-hand:{n}" for n in range(3)]) == 0


def test_blocked_workers_are_served_in_fifo_order_skipping_disconnected_ones(connect: Connect) -> None:
    client = connect(0)
    primary = client.get_node_from_key("jobs")

    def blocked() -> int:
        return int(client.info("clients", target_nodes=primary)["blocked_clients"])

    waiting: list[Connection] = []
    take, move = ("BLPOP", "jobs", 0), ("BLMOVE", "jobs", "{jobs}:in-hand", "LEFT", "RIGHT", 0)
    for count, command in enumerate((take, take, take, move), start=1):
        connection = connect(count).get_redis_connection(primary).connection_pool.get_connection()
        connection.send_command(*command)
        wait_until(lambda count=count: blocked() == count, "blocking")  # type: ignore[misc]
        waiting.append(connection)
    waiting.pop(1).disconnect()
    wait_until(lambda: blocked() == 3, "detection of the disconnected worker")
    assert client.rpush("jobs", "one", "two") == 2
    assert client.rpush("jobs", "three", "four") == 2
    assert [connection.read_response() for connection in waiting] == [
        ["jobs", "one"],
        ["jobs", "two"],
        "three",
    ]
    assert client.lrange("{jobs}:in-hand", 0, -1) == ["three"]
    assert client.lpop("jobs") == "four"


# --- stream-based work queue

TASKS = "{tasks}"
DONE = "{tasks}:done"
GROUP = "crew"
type Entry = tuple[str, dict[str, str]]


def read_tasks(client: Client, worker: str) -> list[Entry]:
    """Return up to five undelivered tasks, blocking briefly for the first."""
    reply = client.xreadgroup(GROUP, worker, {TASKS: ">"}, count=5, block=BLOCK_MS)
    if not reply:
        return []
    # redis-py returns streams as a list or, with RESP3, as a dictionary of lists.
    found = reply[TASKS][0] if isinstance(reply, dict) else reply[0][1]
    return [(entry[0], entry[1]) for entry in found]


def finish_task(client: Client, entry: Entry) -> None:
    with client.pipeline(transaction=True) as transaction:
        transaction.xack(TASKS, GROUP, entry[0])
        transaction.hincrby(DONE, entry[1]["task"], 1)
        assert transaction.execute() == [1, 1]


def work_on_stream(client: Client, worker: str, tasks: int) -> int:
    """Process tasks until the group has finished `tasks` of them. Return how many this worker finished."""
    finished = 0
    for _ in attempts_until_timeout("processing the task stream"):
        for entry in read_tasks(client, worker):
            finish_task(client, entry)
            finished += 1
        if client.hlen(DONE) >= tasks:
            break
    return finished


def test_stream_queue_loses_no_task_when_a_worker_dies(connect: Connect) -> None:
    admin = connect(0)
    assert admin.xgroup_create(TASKS, GROUP, id="$", mkstream=True)
    first = [admin.xadd(TASKS, {"task": f"first-{number}"}) for number in range(5)]
    # The worker that will die is the only consumer, so it receives all five tasks. It finishes two.
    doomed = connect(1)
    read = read_tasks(doomed, "doomed")
    assert [entry_id for entry_id, _ in read] == first
    for entry in read[:2]:
        finish_task(doomed, entry)
    doomed.close()

    producers, workers = [connect(2), connect(3)], [connect(4), connect(5), connect(0)]

    def produce(n: int) -> int:
        return len([producers[n].xadd(TASKS, {"task": f"{n}-{number}"}) for number in range(40)])

    finished = run_concurrently(
        *(lambda n=n: work_on_stream(workers[n], f"worker-{n}", tasks=2 + 80) for n in range(3)),
        *(lambda n=n: produce(n) for n in range(2)),
    )
    assert sum(finished[:3]) == 80
    # Only the dead worker's unacknowledged tasks are still pending.
    pending = admin.xpending(TASKS, GROUP)
    assert (pending["pending"], pending["min"], pending["max"]) == (3, first[2], first[4])
    assert pending["consumers"] == [{"name": "doomed", "pending": 3}]

    start, rescued = "0-0", list[Entry]()
    for _ in attempts_until_timeout("claiming the pending tasks"):
        # A small min-idle-time because the test is fast, and a count of 2 to exercise the cursor.
        start, claimed, deleted = admin.xautoclaim(TASKS, GROUP, "rescuer", 10, start_id=start, count=2)
        rescued.extend((entry[0], entry[1]) for entry in claimed)
        assert deleted == []
        if len(rescued) == 3:
            break
    assert [entry_id for entry_id, _ in rescued] == first[2:]
    redelivered = admin.xpending_range(TASKS, GROUP, "-", "+", 10)
    assert [(entry["consumer"], entry["times_delivered"]) for entry in redelivered] == [("rescuer", 2)] * 3
    for entry in rescued:
        finish_task(admin, entry)

    assert admin.xpending(TASKS, GROUP)["pending"] == 0
    assert admin.hgetall(DONE) == {fields["task"]: "1" for _, fields in admin.xrange(TASKS)}
    assert admin.hlen(DONE) == 85
    (group_info,) = admin.xinfo_groups(TASKS)
    assert (group_info["consumers"], group_info["pending"], group_info["lag"]) == (5, 0, 0)
