// Both sides of a BullMQ queue, which find the leader through Sentinel: jobs.js HOST,.. PASSWORD (push PORT | work FILE).
const fs = require("node:fs");
const net = require("node:net");
const readline = require("node:readline");
const { Queue, Worker } = require("bullmq");

const [hosts, password, side, place] = process.argv.slice(2);
const sentinels = hosts.split(",").map((host) => ({ host, port: 26379 }));
const connection = { sentinels, name: "slotcask", username: "jobs", password, sentinelUsername: "jobs", sentinelPassword: password };
// By default, BullMQ pauses for up to 20 s between two attempts to connect.
connection.retryStrategy = () => 500;
const report = (error) => console.error(new Date().toISOString(), error.message);

if (side === "work") {
    const work = async (job) => {
        if (job.data.number % 10 === 1 && job.attemptsMade === 0) throw new Error("this job needs a second attempt");
        fs.appendFileSync(place, `${job.data.number} ${Date.now() / 1000}\n`);
    };
    // A job whose answer was lost returns to the queue when its lock expires.
    const options = { connection, concurrency: 2, lockDuration: 10000, stalledInterval: 5000, maxStalledCount: 100, runRetryDelay: 1000 };
    new Worker("jobs", work, options).on("error", report);
} else {
    const queue = new Queue("jobs", { connection, streams: { events: { maxLen: 500 } } }).on("error", report);
    // Half of the jobs are delayed, so that each fault finds jobs in the queue.
    const add = (number) => queue.add("job", { number }, { jobId: `job-${number}`, delay: number % 2 ? 0 : 5000, attempts: 100, removeOnComplete: 100 });
    // Adds a job for each line with a number, and answers with a line.
    net.createServer((socket) => {
        const answer = (text) => socket.write(`${text}\n`);
        const lines = readline.createInterface({ input: socket.on("error", report) }).on("error", report);
        lines.on("line", (line) => add(Number(line)).then(() => answer("added"), answer));
    }).listen(Number(place), "127.0.0.1");
}
