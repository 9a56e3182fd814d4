// ioredis' cluster client, with the addresses of all servers.
const assert = require('node:assert/strict');
const { Cluster } = require('ioredis');

async function main() {
    const addresses = process.argv.slice(2);
    const urls = addresses.map((address) => `redis://${address}`);
    const client = new Cluster(urls, { redisOptions: { password: new URL(urls[0]).password } });
    const keys = Array.from({ length: 300 }, (_, i) => `ioredis_cluster:${i}`);

    for (const key of keys) assert.equal(await client.set(key, `value of ${key}`), 'OK');
    assert.deepEqual(await Promise.all(keys.map((key) => client.get(key))), keys.map((key) => `value of ${key}`));
    // The client connects to a server when it first sends it something.
    assert.deepEqual(client.nodes('master').map(({ status }) => status), addresses.map(() => 'ready'));

    await client.del('ioredis_cluster:counter');
    const counts = await Promise.all(Array.from({ length: 100 }, () => client.incr('ioredis_cluster:counter')));
    assert.deepEqual(counts, counts.map((_, i) => i + 1));
    await client.quit();
}

main();
