// BullMQ, which does all its work in Lua scripts. Results arrive through a stream. run.sh describes the actions.
const assert = require('node:assert/strict');
const fs = require('node:fs');
const readline = require('node:readline');
const { setTimeout } = require('node:timers/promises');
const { Queue, QueueEvents, Worker } = require('bullmq');

const connection = { url: process.env.REDIS_URL };
const log = process.env.JOB_LOG;

async function perform({ name }) {
    fs.appendFileSync(log, `${name} ${Date.now() / 1000}\n`);
    if (name === 'flaky' && fs.readFileSync(log, 'utf8').match(/flaky/g).length === 1) throw new Error('the first run fails');
    return name.toUpperCase();
}

function work() {
    // An abandoned job is found when its lock of 30 seconds has expired. By default that is checked only every 30 seconds.
    const worker = new Worker('jobs', perform, { connection, stalledInterval: 5000 });
    worker.on('error', (error) => console.error(error.message));
    process.once('SIGTERM', () => worker.close().then(() => process.exit()));
}

async function send(wantsResults) {
    const queue = new Queue('jobs', { connection });
    const events = wantsResults && new QueueEvents('jobs', { connection });
    if (events) await events.waitUntilReady();
    const results = [];
    for await (const name of readline.createInterface({ input: process.stdin })) {
        const sentAt = Date.now() / 1000;
        const job = await queue.add(name, {}, { delay: name === 'delayed' ? 3000 : 0, attempts: 3, backoff: 1000 });
        console.log(`${name} ${sentAt}`);
        if (events) results.push(job.waitUntilFinished(events, 120_000).then((result) => assert.equal(result, name.toUpperCase())));
    }
    await Promise.all(results);
    // It finds the worker by CLIENT LIST, although that uses another server. A late server is left out.
    while (events && !(await queue.getWorkers()).some((worker) => worker.addr)) await setTimeout(100);
    if (events) await events.close();
    await queue.close();
}

if (process.argv[2] === 'work') work();
else send(process.argv[2] === 'call');
