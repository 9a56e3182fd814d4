// BullMQ. Worker: node jobs.js work    Producer: node jobs.js
const fs = require('node:fs');
const { Queue, Worker } = require('bullmq');

const { REDIS_URL: url, RINGCASK_TLS_CA: caFile } = process.env;
const options = { connection: caFile ? { url, tls: { ca: fs.readFileSync(caFile) } } : { url } };

if (process.argv[2] === 'work') {
    const worker = new Worker('greetings', async (job) => console.log(`Hello, ${job.data.name}!`), options);
    worker.on('error', (error) => console.error(error.message));
} else {
    const queue = new Queue('greetings', options);
    // Without removeOnComplete, finished jobs stay, and workers cannot empty a full disk.
    queue.add('greet', { name: 'BullMQ' }, { attempts: 3, removeOnComplete: true }).then(() => queue.close());
}
