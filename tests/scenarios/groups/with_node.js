// ioredis's cluster client and BullMQ, until a file exists: with_node.js PORT FILE. Any error, and any wrong count, ends it.
const assert = require("node:assert");
const { existsSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const { Cluster } = require("ioredis");

const [port, end] = process.argv.slice(2);
const connect = () => new Cluster([{ host: "127.0.0.1", port: Number(port) }]);

/** @param {unknown} error */
function fail(error) {
  console.error(error);
  process.exit(1);
}

async function count() {
  const [client, subscriber] = [connect(), connect()];
  let [turn, heard] = [0, 0];
  subscriber.on("message", () => heard++);
  await subscriber.subscribe("node");
  while (!existsSync(end)) {
    turn++;
    const counts = await Promise.all(Array.from({ length: 50 }, (_, at) => client.incr(`node:${at}`)));
    assert.deepStrictEqual(new Set(counts), new Set([turn]));
    const tag = `{${turn % 10}}`;
    const [[, one], [, two]] = await client.multi().incr(`${tag}node-one`).incr(`${tag}node-two`).exec();
    assert.strictEqual(one, two);
    await client.publish("node", "text");
    await sleep(5);
  }
  assert(heard > 0);
  return `ioredis: ${turn} turns of 52 writes, ${heard} messages`;
}

/** @param {number} number */
async function work(number) {
  const [name, done] = [`{queue${number}}`, []];
  const queue = new Queue(name, { connection: connect() });
  new Worker(name, async (job) => void done.push(job.data), { connection: connect(), concurrency: 2 }).on("error", fail);
  let added = 0;
  for (; !existsSync(end); added++) {
    await queue.add("job", added, { delay: added % 5 ? 0 : 200 });
    await sleep(40);
  }
  while ((await queue.getCompletedCount()) < added) await sleep(100);
  assert.deepStrictEqual(done.sort((a, b) => a - b), [...Array(added).keys()]);
  return added;
}

console.log("connected");
Promise.all([count(), ...[0, 1, 2, 3, 4, 5].map(work)]).then(([text, ...jobs]) => {
  console.log(`${text}; BullMQ: ${jobs.reduce((a, b) => a + b)} jobs, each done once`);
  process.exit(0);
}, fail);
