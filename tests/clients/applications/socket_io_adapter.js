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

async function main() {
    const [one, other] = await Promise.all([start(process.env.REDIS_URL), start(process.env.OTHER_REDIS_URL)]);
    // The adapter counts its peers with PUBSUB NUMSUB.
    for (const { io } of [one, other]) {
        while ((await io.of('/').adapter.serverCount()) !== 2) await sleep(20);
    }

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
    process.exit();
}

setTimeout(() => assert.fail('the check did not end'), 2 * timeout);
main();
