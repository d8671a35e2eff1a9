// The two sides of BullMQ's run with killed leaders: `push COUNT` and `work`. Each finished job adds its number to the file `done`.
const fs = require("node:fs");
const { Queue, Worker } = require("bullmq");
const { run, server } = require("./common");

const sentinels = process.env.SENTINELS?.split(",").map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const connection = sentinels ? { sentinels, name: "slotcask" } : server(0);
const report = (error) => console.error(error.message);

if (process.argv[2] === "work") {
    const work = async (job) => fs.appendFileSync("done", `${job.data.n}\n`);
    // A job whose answer was lost returns to the queue when its lock expires. That can happen once for each killed leader.
    const options = { connection, concurrency: 10, lockDuration: 10000, stalledInterval: 5000, maxStalledCount: 5 };
    new Worker("jobs", work, options).on("error", report);
} else {
    run(async () => {
        const queue = new Queue("jobs", { connection }).on("error", report);
        for (let first = 0; first < Number(process.argv[3]); first += 10) {
            const jobs = [...Array(10).keys()].map((n) => ({ name: "job", data: { n: first + n }, opts: { jobId: `job-${first + n}` } }));
            for (let attempt = 1; ; attempt++) {
                try {
                    await queue.addBulk(jobs);
                    break;
                } catch (error) {
                    if (attempt === 20) throw error;
                }
            }
        }
    });
}
