// BullMQ. Worker: node jobs.js work    Producer: node jobs.js
const fs = require('node:fs');
const { Queue, Worker } = require('bullmq');

const { RINGCASK_SERVERS, RINGCASK_TLS_CA, RINGCASK_USER: username, RINGCASK_PASSWORD: password } = process.env;
const sentinels = RINGCASK_SERVERS.split(',').map((it) => it.split(':')).map(([host, port]) => ({ host, port: Number(port) }));
/** @type {import('ioredis').RedisOptions} */
const connection = { sentinels, name: 'mymaster', db: 1 };
if (RINGCASK_TLS_CA) {
    const tls = { ca: fs.readFileSync(RINGCASK_TLS_CA) };
    Object.assign(connection, { username, password, sentinelUsername: username, sentinelPassword: password });
    Object.assign(connection, { tls, sentinelTLS: tls, enableTLSForSentinelMode: true });
}
// Pin database 1. If you cannot, the {tag} puts the queue into one slot too.
const options = { connection, prefix: '{bull}' };

if (process.argv[2] === 'work') {
    const worker = new Worker('greetings', async (job) => console.log(`Hello, ${job.data.name}!`), options);
    worker.on('error', (error) => console.error(error.message));
} else {
    const queue = new Queue('greetings', options);
    // Without removeOnComplete, finished jobs stay, and workers cannot empty a full disk.
    queue.add('greet', { name: 'BullMQ' }, { attempts: 3, removeOnComplete: true }).then(() => queue.close());
}
