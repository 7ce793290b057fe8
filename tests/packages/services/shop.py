"""A FastAPI shop with a cache and a rate limiter."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import Depends, FastAPI, HTTPException
from pydantic import BaseModel

from pycluster.client import AsyncCluster
from pycluster.client.patterns import AsyncCache, AsyncSlidingWindow

cluster = AsyncCluster.from_url(os.environ["CLUSTER"])
cache = AsyncCache(cluster, prefix="shop:")
requests = AsyncSlidingWindow(cluster, "requests", limit=1_000_000, period=60, outage="allow")

PRICES = {1: 5.0, 2: 7.5}


class Product(BaseModel):
    number: int
    price: float


@cache.cached(ttl=0.2, stale=30, background=True, tags=["product:{number}"])
async def product(number: int) -> Product | None:
    return Product(number=number, price=PRICES[number]) if number in PRICES else None


async def limited(client: str = "anybody") -> None:
    if not await requests.allow(client):
        raise HTTPException(429)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with cluster, cache:
        yield


app = FastAPI(lifespan=lifespan, dependencies=[Depends(limited)])


@app.get("/products/{number}")
async def show(number: int) -> Product:
    found = await product(number)
    if found is None:
        raise HTTPException(404)
    return found
