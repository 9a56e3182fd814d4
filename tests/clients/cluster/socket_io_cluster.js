// Socket.IO's sharded adapter on the cluster clients of ioredis and node-redis, with the addresses of all servers.
// It adds up PUBSUB SHARDNUMSUB to learn how many answers to wait for: with ioredis that of all nodes, with node-redis that of the masters.
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { createServer } = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');
const { createShardedAdapter } = require('@socket.io/redis-adapter');
const { Cluster } = require('ioredis');
const { createCluster } = require('redis');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');

const urls = process.argv.slice(2).map((address) => `redis://${address}`);
const password = new URL(urls[0]).password || undefined;

const libraries = {
    async ioredis() {
        const client = new Cluster(urls, { shardedSubscribers: true, redisOptions: { password } });
        await once(client, 'ready');
        return client;
    },
    async node_redis() {
        const client = createCluster({ rootNodes: urls.map((url) => ({ url })), defaults: { password } });
        await client.connect();
        return client;
    },
};

async function start(library) {
    const [publisher, subscriber] = await Promise.all([libraries[library](), libraries[library]()]);
    const http = createServer().listen(0, '127.0.0.1');
    await once(http, 'listening');
    const io = new Server(http, { adapter: createShardedAdapter(publisher, subscriber, { channelPrefix: library }) });
    const client = connect(`http://127.0.0.1:${http.address().port}`);
    await Promise.all([once(io, 'connection'), once(client, 'connect')]);
    return { io, client };
}

async function main() {
    for (const library of Object.keys(libraries)) {
        const both = [await start(library), await start(library)];
        for (const { io } of both) {
            while ((await io.of('/').adapter.serverCount()) < 2) await sleep(20);
            assert.equal(await io.of('/').adapter.serverCount(), 2, library);
            const sockets = await io.fetchSockets();
            assert.deepEqual(sockets.map(({ id }) => id).sort(), both.map(({ client }) => client.id).sort());
        }
    }
    process.exit(0);
}

main();
