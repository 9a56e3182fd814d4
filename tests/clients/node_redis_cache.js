// node-redis's client-side cache, which needs RESP3 and CLIENT TRACKING.
const assert = require('node:assert/strict');
const { BasicClientSideCache, createClient } = require('redis');

async function main() {
    const url = `redis://${process.argv[2]}`;
    const cache = new BasicClientSideCache();
    const writer = await createClient({ url }).connect();
    const reader = await createClient({ url, RESP: 3, clientSideCache: cache }).connect();
    const key = 'node_redis_cache.js';

    await writer.set(key, 'first');
    for (const value of ['second', 'third']) {
        await reader.get(key);
        const invalidated = new Promise((resolve) => cache.once('invalidate', resolve));
        await writer.set(key, value);
        await invalidated;
        assert.equal(await reader.get(key), value);
        assert.equal(await reader.get(key), value);
    }
    assert.ok(cache.stats().hitCount > 0);

    await reader.del(key);
    assert.equal(await reader.get(key), null);
    await Promise.all([reader.close(), writer.close()]);
}

main();
