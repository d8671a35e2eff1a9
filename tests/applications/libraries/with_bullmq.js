// BullMQ with two workers: results through events, priorities, delays, retries, flows and schedulers.
const assert = require("node:assert/strict");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
const { JOBS, run, server, waitFor } = require("./common");

run(async () => {
    const options = { connection: server(11) };
    const [queue, events] = [new Queue("jobs", options), new QueueEvents("jobs", options)];
    let ticks = 0;
    const handlers = {
        add: async (job) => job.data.n + 1,
        total: async (job) => Object.values(await job.getChildrenValues()).reduce((sum, n) => sum + n),
        flaky: async (job) => {
            await job.log("attempt");
            await job.updateProgress(50);
            if (job.attemptsMade === 0) throw new Error("the first attempt fails on purpose");
            return "done";
        },
        tick: async () => ++ticks,
    };
    const workers = [1, 2].map(() => new Worker("jobs", (job) => handlers[job.name](job), { ...options, concurrency: 4 }));
    for (const part of [queue, events, ...workers]) part.on("error", (error) => run(() => Promise.reject(error)));
    await events.waitUntilReady();
    const result = async (job) => (await job).waitUntilFinished(events, 120000);
    const numbers = [...Array(JOBS).keys()];

    events.setMaxListeners(0);
    queue.setMaxListeners(0);
    const jobs = await queue.addBulk(numbers.map((n) => ({ name: "add", data: { n }, opts: { priority: n % 3 } })));
    assert.deepEqual(await Promise.all(jobs.map(result)), numbers.map((n) => n + 1));
    assert.equal(await result(queue.add("add", { n: 1 }, { delay: 500 })), 2);
    const flaky = await queue.add("flaky", {}, { attempts: 2, backoff: 100 });
    assert.equal(await result(flaky), "done");
    assert.equal((await queue.getJobLogs(flaky.id)).count, 2);
    const children = [1, 2, 3].map((n) => ({ name: "add", queueName: "jobs", data: { n } }));
    assert.equal(await result((await new FlowProducer(options).add({ name: "total", queueName: "jobs", children })).job), 9);
    assert.deepEqual(await queue.getJobCounts("completed", "failed"), { completed: JOBS + 6, failed: 0 });
    await queue.upsertJobScheduler("ticks", { every: 200 }, { name: "tick" });
    await waitFor("three ticks", () => ticks >= 3);
    assert.equal((await queue.getWorkers()).length, 2);
    await Promise.all(workers.map((worker) => worker.close()));
    await queue.obliterate({ force: true });
    assert.equal(await queue.getCompletedCount(), 0);
});
