// BullMQ with as many chains of jobs as its worker runs at a time: a job adds the next until the time is over. See scripts/bench/tools.py.
const readline = require('node:readline');
const { Queue, Worker } = require('bullmq');

const CHAIN_COUNT = Number(process.argv[2]);
const QUEUE_NAME = process.argv[3];
const PAYLOAD = 'x'.repeat(400);

const { hostname, port, password } = new URL(process.env.REDIS_URL);
const connection = { host: hostname, port: Number(port), password };
const counts = { operations: 0, failed: 0, wrong: 0 };
const dueIndexes = Array(CHAIN_COUNT).fill(0);
// Jobs that are sent and not completed.
let openCount = 0;
let deadline;
let endRun;

const queue = new Queue(QUEUE_NAME, { connection }).on('error', countFailure);

function countFailure(error) {
    if (++counts.failed === 1) console.error(error.message);
}

function closeJob() {
    if (--openCount === 0) endRun();
}

async function add(chain) {
    openCount++;
    try {
        await queue.add('job', { chain, index: ++dueIndexes[chain], payload: PAYLOAD });
    } catch (error) {
        countFailure(error);
        closeJob();
    }
}

async function perform({ data: { chain, index, payload } }) {
    if (index !== dueIndexes[chain] || payload !== PAYLOAD) counts.wrong++;
    else if (performance.now() < deadline) await add(chain);
}

/** Runs chains for so long, and returns the report. Errors of earlier runs stay in it. */
async function run(chainCount, seconds) {
    const begunAt = performance.now();
    deadline = begunAt + seconds * 1000;
    counts.operations = 0;
    await new Promise((resolve) => {
        endRun = resolve;
        for (let chain = 0; chain < chainCount; chain++) add(chain);
    });
    return { ...counts, seconds: (performance.now() - begunAt) / 1000 };
}

async function main() {
    const input = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
    const worker = new Worker(QUEUE_NAME, perform, { connection, concurrency: CHAIN_COUNT }).on('error', countFailure);
    worker.on('completed', () => {
        counts.operations++;
        closeJob();
    });
    // This opens the connections, loads the scripts, and lets the worker fetch its first jobs.
    await run(CHAIN_COUNT, Number(process.env.WARM_UP_SECONDS ?? 0.3));
    console.log('ready');
    await input.next();
    console.log(JSON.stringify(await run(CHAIN_COUNT, Number(process.env.RUN_SECONDS))));
    await input.next();
    process.exit(0);
}

main();
