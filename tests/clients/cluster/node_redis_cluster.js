// node-redis' cluster client, with the addresses of all servers.
const assert = require('node:assert/strict');
const { createCluster } = require('redis');

async function main() {
    const addresses = process.argv.slice(2);
    const rootNodes = addresses.map((address) => ({ url: `redis://${address}` }));
    const defaults = { password: new URL(rootNodes[0].url).password || undefined };
    // It connects to a server only when it has something to send.
    const client = createCluster({ rootNodes, defaults, minimizeConnections: true });
    client.on('error', (error) => console.error(error));
    await client.connect();
    const keys = Array.from({ length: 300 }, (_, i) => `node_redis_cluster:${i}`);

    for (const key of keys) assert.equal(await client.set(key, `value of ${key}`), 'OK');
    assert.deepEqual(await Promise.all(keys.map((key) => client.get(key))), keys.map((key) => `value of ${key}`));
    assert.deepEqual(client.masters.map((master) => master.client?.isReady), addresses.map(() => true));

    await client.del('node_redis_cluster:counter');
    const counts = await Promise.all(Array.from({ length: 100 }, () => client.incr('node_redis_cluster:counter')));
    assert.deepEqual(counts, counts.map((_, i) => i + 1));
    await client.close();
}

main();
