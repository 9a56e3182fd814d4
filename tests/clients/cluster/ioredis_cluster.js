// ioredis' cluster client, with the addresses of all servers.
// With $AWAITS_KILL it then writes until the key `killed` says that the master is dead, and checks again.
const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { Cluster } = require('ioredis');

const keys = Array.from({ length: 300 }, (_, i) => `ioredis_cluster:${i}`);

async function checkAnswers(client) {
    assert.deepEqual(await Promise.all(keys.map((key) => client.get(key))), keys.map((key) => `value of ${key}`));
    const scans = client.nodes('master').map((node) => node.scanStream({ match: 'ioredis_cluster:*', count: 1000 }).toArray());
    assert.deepEqual((await Promise.all(scans)).flat(2).sort(), [...keys, 'ioredis_cluster:counter'].sort());
}

// In a Redis Cluster each master sends the events of its own keys, so a client listens at all of them.
async function checkEvents(client) {
    const masters = client.nodes('master');
    await Promise.all(masters.map((node) => node.config('SET', 'notify-keyspace-events', 'Ex')));
    const listeners = masters.map((node) => node.duplicate());
    const heard = [];
    for (const listener of listeners) {
        listener.on('message', (_, key) => heard.push(key));
        await listener.subscribe('__keyevent@0__:expired');
    }
    const expiring = Array.from({ length: 20 }, (_, i) => `ioredis_expiring:${i}`);
    await Promise.all(expiring.map((key) => client.set(key, 'v', 'PX', 50)));
    while (!expiring.every((key) => heard.includes(key))) await sleep(20);
    await Promise.all(listeners.map((listener) => listener.quit()));
    assert.deepEqual(heard.filter((key) => expiring.includes(key)).sort(), expiring.sort());
}

async function writeUntilKilled(client) {
    let count;
    for (;;) {
        try {
            count = await client.incr('writing:ioredis_cluster');
            if (await client.exists('killed')) break;
        } catch (error) {
            console.error(error.message);
        }
        await sleep(50);
    }
    assert.ok(Number(await client.get('writing:ioredis_cluster')) >= count);
}

async function main() {
    const addresses = process.argv.slice(2);
    const urls = addresses.map((address) => `redis://${address}`);
    const client = new Cluster(urls, { redisOptions: { password: new URL(urls[0]).password } });
    client.on('error', (error) => console.error(error.message));

    for (const key of keys) assert.equal(await client.set(key, `value of ${key}`), 'OK');
    assert.deepEqual([client.nodes('master').length, client.nodes('slave').length], [1, addresses.length - 1]);

    await client.del('ioredis_cluster:counter');
    const counts = await Promise.all(Array.from({ length: 100 }, () => client.incr('ioredis_cluster:counter')));
    assert.deepEqual(counts, counts.map((_, i) => i + 1));
    await checkAnswers(client);
    await checkEvents(client);

    if (process.env.AWAITS_KILL) {
        await writeUntilKilled(client);
        await checkAnswers(client);
    }
    await client.quit();
}

main();
