"""Tasks and cancellation. The tests of `Client` cover the logic that both clients share."""

import asyncio

import anyio
import pytest

from grapevine import AsyncClient, GrapevineError, LeaseLost

pytestmark = [pytest.mark.anyio, pytest.mark.timeout(60, func_only=True)]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
async def client(nodes):
    async with AsyncClient(*nodes) as client:
        yield client


async def test_a_task_inherits_a_session_and_does_not_change_that_of_others(nodes, proxy, control):
    async def child():
        with pytest.raises(GrapevineError, check=lambda error: error.kind == "behind"):
            await client.kv.get("mine")
        client.session = None
        await client.kv.put("theirs", "yes")

    control("cut", "node-3")
    async with AsyncClient(proxy.url, nodes[2]) as client:
        await client.kv.put("mine", "yes")
        proxy.mode = "drop"
        await asyncio.create_task(child())
        await child()


async def cancel_after(steps, coroutine):
    """Cancels after some turns of the event loop. Returns the result, if there is one by then."""
    task = asyncio.create_task(coroutine)
    for _ in range(steps):
        await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task])
    return None if task.cancelled() else task.result()


async def test_cancelled_reads_mix_up_no_responses_and_lose_no_events(client):
    tasks = asyncio.all_tasks()
    async with await client.watch("kv", prefix="step/") as feed:
        for steps in range(40):
            key = f"step/{steps}"
            await cancel_after(steps, client.kv.get("missing"))
            await client.kv.put(key, key)
            assert await client.kv.get(key) == key.encode()
            event = await cancel_after(steps, anext(feed)) or await anext(feed)
            assert event["key"] == key
            assert await cancel_after(5, anext(feed)) is None
    assert [event async for event in feed] == []
    assert asyncio.all_tasks() <= tasks


async def test_a_cancelled_holder_releases_its_lease(client):
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(None) as timeout, client.lease("holder") as lease:
            timeout.reschedule(0)
            await lease.sleep(60)
    with anyio.CancelScope() as scope:
        async with client.lease("holder", wait=False) as lease:
            scope.cancel()
            await lease.sleep(60)
    assert scope.cancelled_caught
    async with client.lease("holder", wait=False):
        pass


async def test_a_cancelled_waiter_does_not_keep_the_lease(client):
    async with client.lease("queue") as first:
        await first.kv.put("queue", "first")
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.5), client.lease("queue", ttl=60):
                pass
    client.session = None
    async with asyncio.timeout(15), client.lease("queue"):
        assert client.session


async def test_a_lease_is_renewed_past_a_hanging_node_and_leaves_no_task(nodes, proxy):
    tasks = asyncio.all_tasks()
    async with AsyncClient(proxy.url, *nodes) as client:
        async with client.lease("renewed", ttl=3) as lease:
            proxy.mode = "hang"
            await lease.sleep(3.5)
            proxy.mode = "forward"
        assert asyncio.all_tasks() <= tasks


async def test_a_holder_without_responses_stops_and_gives_up_the_release(proxy):
    # A release that waits for this timeout takes longer than the test may.
    client = AsyncClient(proxy.url, timeout=600)
    with pytest.raises(LeaseLost):
        async with client, client.lease("silent", ttl=3) as lease:
            proxy.mode = "hang"
            await lease.sleep(60)
