// Uses a Node.js library, and exits at the first error, lost connection or wrong result.
//
// Usage: node programs.js NAME URL
//
// Each line on standard input starts one round, whose number is printed when the round is complete.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");

const TIMEOUT_MS = 60_000;
const [name, url] = process.argv.slice(2);
const keys = Array.from({ length: 8 }, (_, number) => `${name}:${number}`);

function fail(error) {
  console.error(name, error);
  process.exit(1);
}

async function waitUntil(condition, description) {
  const deadline = Date.now() + TIMEOUT_MS;
  while (!(await condition())) {
    assert(Date.now() < deadline, `timed out waiting for ${description}`);
    await sleep(20);
  }
}

function connectIoredis(options = {}) {
  const Redis = require("ioredis");
  return new Redis(url, options).on("error", fail).on("close", () => fail("the connection was closed"));
}

const programs = {
  async ioredis() {
    const client = connectIoredis();
    return async (round) => {
      assert.deepEqual(await Promise.all(keys.map((key) => client.incr(key))), keys.map(() => round));
      const replies = await client.multi(keys.map((key) => ["incr", `{${name}}${key}`])).exec();
      assert.deepEqual(replies, keys.map(() => [null, round]));
    };
  },

  async "node-redis-cache"() {
    const { BasicClientSideCache, createClient } = require("redis");
    const connect = (options) =>
      createClient({ url, socket: { connectTimeout: TIMEOUT_MS }, commandOptions: { timeout: TIMEOUT_MS }, ...options })
        .on("error", fail)
        .connect();
    const cache = new BasicClientSideCache();
    const [writer, reader] = [await connect({}), await connect({ RESP: 3, clientSideCache: cache })];
    return async (round) => {
      await writer.mSet(keys.map((key) => [key, `${round}`]));
      const hits = cache.stats().hitCount;
      await waitUntil(async () => {
        const values = await Promise.all(keys.map((key) => reader.get(key)));
        return values.every((value) => value === `${round}`) && cache.stats().hitCount > hits;
      }, "the new values to be cached");
    };
  },

  async bullmq() {
    const { Queue, Worker } = require("bullmq");
    // BullMQ requires this option for a worker's connection.
    const connection = connectIoredis({ maxRetriesPerRequest: null });
    const done = [];
    const queue = new Queue("mail", { connection }).on("error", fail);
    new Worker("mail", async (job) => done.push(job.data.round), { connection }).on("error", fail);
    return async (round) => {
      await queue.add("send", { round });
      await waitUntil(async () => (await queue.getCompletedCount()) === round, "the job to finish");
      assert.deepEqual(done.slice(round - 1), [round]);
      // After a failover, the worker is listed once its connection has been restored.
      await waitUntil(async () => (await queue.getWorkers()).length === 1, "the worker to be listed");
    };
  },

  async "socket.io"() {
    const { createAdapter } = require("@socket.io/redis-adapter");
    const { Server } = require("socket.io");
    const { io } = require("socket.io-client");
    // A crash closes a subscriber's connection, and ioredis resubscribes. A duplicate has no listeners.
    const adapter = (publisher = connectIoredis()) => createAdapter(publisher, publisher.duplicate());
    const http = require("node:http").createServer().listen(0, "127.0.0.1");
    await once(http, "listening");
    new Server(http, { adapter: adapter() });
    const otherServer = new Server({ adapter: adapter() });
    let received = 0;
    io(`http://127.0.0.1:${http.address().port}`).on("round", (round) => (received = round));
    // Pub/sub delivers at most once, so a failover may drop a broadcast.
    return (round) => waitUntil(() => received === round || !otherServer.emit("round", round), "a broadcast");
  },
};

async function main() {
  const step = await programs[name]();
  let round = 0;
  for await (const _line of readline.createInterface({ input: process.stdin })) {
    await step(++round);
    process.stdout.write(`${round}\n`);
  }
  process.exit(0);
}

main().catch(fail);
