// node-redis' cluster client, with the addresses of all servers.
// With $AWAITS_KILL it then writes until the key `killed` says that the master is dead, and checks again.
const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { createCluster } = require('redis');

const keys = Array.from({ length: 300 }, (_, i) => `node_redis_cluster:${i}`);

async function checkAnswers(client) {
    assert.deepEqual(await Promise.all(keys.map((key) => client.get(key))), keys.map((key) => `value of ${key}`));
    const found = [];
    for (const master of client.masters) {
        const node = await client.nodeClient(master);
        for await (const page of node.scanIterator({ MATCH: 'node_redis_cluster:*', COUNT: 1000 })) found.push(...page);
    }
    assert.deepEqual(found.sort(), [...keys, 'node_redis_cluster:counter'].sort());
}

async function writeUntilKilled(client) {
    let count;
    for (;;) {
        try {
            count = await client.incr('writing:node_redis_cluster');
            if (await client.exists('killed')) break;
        } catch (error) {
            console.error(error.message);
        }
        await sleep(50);
    }
    assert.ok(Number(await client.get('writing:node_redis_cluster')) >= count);
}

async function main() {
    const addresses = process.argv.slice(2);
    const rootNodes = addresses.map((address) => ({ url: `redis://${address}` }));
    const defaults = { password: new URL(rootNodes[0].url).password || undefined };
    const client = createCluster({ rootNodes, defaults });
    client.on('error', (error) => console.error(error.message));
    await client.connect();

    for (const key of keys) assert.equal(await client.set(key, `value of ${key}`), 'OK');
    assert.equal(client.masters.length, 1);

    await client.del('node_redis_cluster:counter');
    const counts = await Promise.all(Array.from({ length: 100 }, () => client.incr('node_redis_cluster:counter')));
    assert.deepEqual(counts, counts.map((_, i) => i + 1));
    await checkAnswers(client);

    if (process.env.AWAITS_KILL) {
        await writeUntilKilled(client);
        await checkAnswers(client);
    }
    await client.close();
}

main();
