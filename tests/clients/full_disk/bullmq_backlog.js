// BullMQ on a full disk. `fill` enqueues jobs until one is refused, and prints how many were taken.
// `work` appends each job's name to $JOB_LOG, and ends if any of its requests is refused for lack of space.
const fs = require('node:fs');
const { Queue, Worker } = require('bullmq');

const { hostname, port } = new URL(process.env.REDIS_URL);
const connection = { host: hostname, port: Number(port) };
const payload = 'p'.repeat(50_000);

async function perform(job, token) {
    // The worker itself does this only for long jobs.
    await job.extendLock(token, 60_000);
    fs.appendFileSync(process.env.JOB_LOG, `${job.name}\n`);
}

function report(error) {
    console.error(error);
    if (error.message.includes('OOM')) process.exit(1);
}

function work() {
    const worker = new Worker('jobs', perform, { connection, concurrency: 4, stalledInterval: 200 });
    worker.on('error', report);
    worker.on('failed', (_, error) => report(error));
}

async function fill() {
    const queue = new Queue('jobs', { connection });
    let count = 0;
    try {
        for (; ; count++) await queue.add(String(count), { payload }, { removeOnComplete: true });
    } catch (error) {
        if (!error.message.includes('OOM')) throw error;
    }
    console.log(String(count));
    await queue.close();
}

if (process.argv[2] === 'work') work();
else fill();
