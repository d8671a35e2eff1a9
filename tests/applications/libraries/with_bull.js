// Bull with two workers: results, priorities, delays, retries, repeated jobs, pausing and cleaning.
const assert = require("node:assert/strict");
const Queue = require("bull");
const { JOBS, run, server, waitFor } = require("./common");

run(async () => {
    const [queue, ...workers] = [0, 1, 2].map(() => new Queue("jobs", { redis: server(12) }));
    let ticks = 0;
    for (const part of [queue, ...workers]) part.on("error", (error) => run(() => Promise.reject(error)));
    for (const worker of workers) {
        worker.process(4, async (job) => {
            if (job.data.flaky && job.attemptsMade === 0) throw new Error("the first attempt fails on purpose");
            return job.data.tick ? ++ticks : job.data.n + 1;
        });
    }
    const result = async (job) => (await job).finished();
    const numbers = [...Array(JOBS).keys()];

    queue.setMaxListeners(0);
    await queue.pause();
    const jobs = await queue.addBulk(numbers.map((n) => ({ data: { n }, opts: { priority: 1 + (n % 3) } })));
    assert.equal(await queue.getPausedCount(), JOBS);
    await queue.resume();
    assert.deepEqual(await Promise.all(jobs.map(result)), numbers.map((n) => n + 1));
    assert.equal(await result(queue.add({ n: 1 }, { delay: 500 })), 2);
    assert.equal(await result(queue.add({ n: 2, flaky: true }, { attempts: 2, backoff: 100 })), 3);
    assert.equal(await queue.getCompletedCount(), JOBS + 2);
    await queue.add({ tick: true }, { repeat: { every: 200 } });
    await waitFor("three ticks", () => ticks >= 3);
    assert.ok((await queue.clean(0, "completed")).length >= JOBS + 2);
});
