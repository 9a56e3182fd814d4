// BullMQ with a backlog: see run.sh.
const assert = require('node:assert/strict');
const { fork } = require('node:child_process');
const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');
const Redis = require('ioredis');

const JOB_COUNT = Number(process.env.JOB_COUNT);
const DELAYED_COUNT = Math.min(Math.floor(JOB_COUNT / 3), 1000);
// Jobs that a worker runs in one phase, and that it holds when it is killed.
const WORKED_COUNT = Math.min(Math.floor(JOB_COUNT / 15), 1000);
const HELD_COUNT = Math.min(Math.floor(JOB_COUNT / 5), 600);
const BULK_COUNT = 1000;
const PAYLOAD = 'x'.repeat(1500);
const WAIT_MS_MAX = 600_000;

const { hostname, port } = new URL(process.env.REDIS_URL);
const connection = { host: hostname, port: Number(port) };

function fail(error) {
    console.error(error);
    process.exit(1);
}

function startWorker(perform, options) {
    return new Worker('backlog', perform, { connection, skipStalledCheck: true, ...options }).on('error', fail);
}

/** Runs exactly `count` jobs, and returns their ids. */
async function work(count, perform, options = {}) {
    const ids = [];
    const worker = startWorker(async (job) => {
        if (ids.push(job.id) === count) worker.close();
        perform(job);
    }, options);
    await once(worker, 'closed', { signal: AbortSignal.timeout(WAIT_MS_MAX) });
    return ids;
}

function succeed(job) {
    assert.equal(job.data.payload, PAYLOAD);
}

/** Asserts the number of jobs in each state that has any. */
async function expectCounts(queue, expected) {
    const counts = Object.entries(await queue.getJobCounts()).filter(([, count]) => count > 0);
    assert.deepEqual(Object.fromEntries(counts), expected);
}

async function add(queue, from, to, opts) {
    for (let start = from; start < to; start += BULK_COUNT) {
        const job = (_, offset) => ({ name: 'job', data: { index: start + offset, payload: PAYLOAD }, opts });
        await queue.addBulk(Array.from({ length: Math.min(BULK_COUNT, to - start) }, job));
    }
}

/** Becomes the worker that is killed. */
function hold() {
    const ids = [];
    const hang = (job) => new Promise(() => ids.push(job.id) === HELD_COUNT && process.send(ids));
    startWorker(hang, { concurrency: HELD_COUNT, lockDuration: 1000, skipLockRenewal: true });
    process.on('disconnect', () => process.exit(1));
}

const phases = {
    async fill(queue) {
        await add(queue, 0, JOB_COUNT - DELAYED_COUNT, {});
        await expectCounts(queue, { waiting: JOB_COUNT - DELAYED_COUNT });
    },

    async schedule(queue) {
        await add(queue, JOB_COUNT - DELAYED_COUNT, JOB_COUNT, { delay: 100 });
        await expectCounts(queue, { waiting: JOB_COUNT - DELAYED_COUNT, delayed: DELAYED_COUNT });
        await sleep(200);
    },

    async list_all(queue) {
        const jobs = await queue.getJobs(['waiting', 'delayed']);
        jobs.forEach(succeed);
        assert.equal(jobs.length, JOB_COUNT);
        assert.equal(new Set(jobs.map((job) => job.data.index)).size, JOB_COUNT);
    },

    async fall_due(queue) {
        // A worker moves up to 1,000 due jobs before it takes one.
        await work(1, succeed);
        await expectCounts(queue, { waiting: JOB_COUNT - 1, completed: 1 });
    },

    async retry(queue) {
        await work(WORKED_COUNT, () => assert.fail('this run fails'));
        await expectCounts(queue, { waiting: JOB_COUNT - 1 - WORKED_COUNT, completed: 1, failed: WORKED_COUNT });
        await queue.retryJobs();
        await expectCounts(queue, { waiting: JOB_COUNT - 1, completed: 1 });
    },

    async kill(queue) {
        const signal = AbortSignal.timeout(WAIT_MS_MAX);
        const holder = fork(__filename, ['hold']).on('exit', (code) => code === null || fail('the worker has ended'));
        const [held] = await once(holder, 'message', { signal });
        holder.kill('SIGKILL');
        await expectCounts(queue, { waiting: JOB_COUNT - 1 - HELD_COUNT, completed: 1, active: HELD_COUNT });
        const stalled = [];
        const rescuer = startWorker(null, { skipStalledCheck: false, stalledInterval: 1000 }).on('stalled', (id) => stalled.push(id));
        await rescuer.startStalledCheckTimer();
        while (stalled.length < HELD_COUNT) await sleep(50, null, { signal });
        await rescuer.close();
        assert.deepEqual(stalled.sort(), held.sort());
        await expectCounts(queue, { waiting: JOB_COUNT - 1, completed: 1 });
    },

    async expire(queue) {
        const [old] = await work(WORKED_COUNT - 1, succeed);
        await expectCounts(queue, { waiting: JOB_COUNT - WORKED_COUNT, completed: WORKED_COUNT });
        await sleep(1100);
        await work(1, succeed, { removeOnComplete: { age: 1 } });
        await expectCounts(queue, { waiting: JOB_COUNT - WORKED_COUNT - 1, completed: 1 });
        assert.equal(await queue.getJob(old), undefined);
    },

    async clean(queue) {
        // BullMQ rounds a larger count up to a multiple of 10,000.
        const count = Math.min(Math.floor(JOB_COUNT / 3), 10_000);
        assert.equal((await queue.clean(0, count, 'wait')).length, count);
        await expectCounts(queue, { waiting: JOB_COUNT - WORKED_COUNT - 1 - count, completed: 1 });
    },

    async drain(queue) {
        // These are left for `obliterate`.
        await add(queue, 0, WORKED_COUNT, { delay: WAIT_MS_MAX });
        await queue.drain();
        await expectCounts(queue, { delayed: WORKED_COUNT, completed: 1 });
    },

    async obliterate(queue) {
        await queue.obliterate();
        const client = new Redis(connection);
        assert.deepEqual(await client.keys('bull:backlog:*'), []);
        await client.quit();
    },
};

async function main() {
    const queue = new Queue('backlog', { connection }).on('error', fail);
    for (const [name, phase] of Object.entries(phases)) {
        const begunAt = performance.now();
        await phase(queue);
        console.log(name, ((performance.now() - begunAt) / 1000).toFixed(2));
    }
    await queue.close();
}

if (process.argv[2] === 'hold') hold();
else main().catch(fail);
