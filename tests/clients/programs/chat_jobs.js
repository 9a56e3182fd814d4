// Socket.IO with its Redis adapter, driven like a queue: a job is a broadcast from one server to the client of another.
// run.sh describes the actions. A broadcast of a program with another $JOB_LOG is logged as the job `overheard`.
const { once } = require('node:events');
const fs = require('node:fs');
const { createServer } = require('node:http');
const readline = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { createAdapter } = require('@socket.io/redis-adapter');
const { createClient } = require('redis');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');

const log = process.env.JOB_LOG;

async function start() {
    const publisher = createClient({ url: process.env.REDIS_URL });
    const subscriber = publisher.duplicate();
    await Promise.all([publisher.connect(), subscriber.connect()]);
    const http = createServer().listen(0, '127.0.0.1');
    await once(http, 'listening');
    return { io: new Server(http, { adapter: createAdapter(publisher, subscriber) }), port: http.address().port };
}

async function work() {
    const { port } = await start();
    connect(`http://127.0.0.1:${port}`).on('news', (name, senderLog) => {
        fs.appendFileSync(log, `${senderLog === log ? name : 'overheard'} ${Date.now() / 1000}\n`);
    });
}

async function send() {
    const { io } = await start();
    // A broadcast reaches only the clients that are there.
    while ((await io.fetchSockets().catch(() => [])).length === 0) await sleep(50);
    for await (const name of readline.createInterface({ input: process.stdin })) {
        io.emit('news', name, log);
        console.log(`${name} ${Date.now() / 1000}`);
    }
}

if (process.argv[2] === 'work') work();
else send();
