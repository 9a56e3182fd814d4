// Socket.IO's Redis adapter: two Socket.IO servers on two servers, with one client each.
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { createServer } = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');
const { createAdapter } = require('@socket.io/redis-adapter');
const { createClient } = require('redis');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');

const timeout = 60_000;

async function start(url) {
    const publisher = createClient({ url });
    const subscriber = publisher.duplicate();
    await Promise.all([publisher.connect(), subscriber.connect()]);
    const http = createServer().listen(0, '127.0.0.1');
    await once(http, 'listening');
    const io = new Server(http, { adapter: createAdapter(publisher, subscriber, { requestsTimeout: timeout }) });
    const client = connect(`http://127.0.0.1:${http.address().port}`);
    const [[socket]] = await Promise.all([once(io, 'connection'), once(client, 'connect')]);
    client.on('question', (reply) => reply(client.id));
    return { io, socket, client };
}

async function startApplication(database) {
    const urls = [process.env.REDIS_URL, process.env.OTHER_REDIS_URL];
    const both = await Promise.all(urls.map((url) => start(`${url}/${database}`)));
    // The adapter counts its peers with PUBSUB NUMSUB.
    for (const { io } of both) {
        while ((await io.of('/').adapter.serverCount()) < 2) await sleep(20);
    }
    return both;
}

// Two further applications have the same channels, in databases of their own.
async function checkThatApplicationsDoNotMeet() {
    const operator = await createClient({ url: process.env.REDIS_URL }).connect();
    await operator.configSet('own-channels-databases', '1,2');
    const applications = [await startApplication(1), await startApplication(2)];
    const heard = applications.map(() => []);
    applications.forEach(([, other], index) => other.client.on('news', (text) => heard[index].push(text)));
    for (const [index, [one, other]] of applications.entries()) {
        one.io.emit('news', `from ${index}`);
        const answers = await one.io.timeout(timeout).emitWithAck('question');
        assert.deepEqual(answers.sort(), [one.client.id, other.client.id].sort());
    }
    assert.deepEqual(heard, [['from 0'], ['from 1']]);
}

async function main() {
    const [one, other] = await startApplication(0);

    const news = [one, other].map(({ client }) => once(client, 'news'));
    one.io.emit('news', 'to all', Buffer.from([0, 255]));
    for (const received of await Promise.all(news)) assert.deepEqual(received, ['to all', Buffer.from([0, 255])]);

    other.socket.join('room');
    const numbers = [];
    other.client.on('number', (number) => numbers.push(number));
    const sent = Array.from({ length: 100 }, (_, number) => number);
    for (const number of sent) one.io.to('room').emit('number', number);
    assert.deepEqual(await one.io.to('room').timeout(timeout).emitWithAck('question'), [other.client.id]);
    assert.deepEqual(numbers, sent);

    const sockets = await other.io.fetchSockets();
    assert.deepEqual(sockets.map(({ id }) => id).sort(), [one.client.id, other.client.id].sort());
    other.io.on('ping', (reply) => reply('pong'));
    assert.deepEqual(await one.io.serverSideEmitWithAck('ping'), ['pong']);
    // A client with an application's password has its own channels already, and may not change that setting.
    if (!new URL(process.env.REDIS_URL).password) await checkThatApplicationsDoNotMeet();
    process.exit();
}

setTimeout(() => assert.fail('the check did not end'), 2 * timeout);
main();
