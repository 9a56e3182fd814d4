// node-redis's client-side cache, which needs RESP3 and CLIENT TRACKING.
const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { BasicClientSideCache, createClient } = require('redis');

async function main() {
    const url = `redis://${process.argv[2]}`;
    const cache = new BasicClientSideCache();
    const writer = await createClient({ url }).connect();
    const reader = await createClient({ url, RESP: 3, clientSideCache: cache }).connect();
    const key = 'node_redis_cache.js';

    await writer.set(key, 'first');
    for (const value of ['second', 'third']) {
        // The invalidation of the last write may come late, and drop the value once more.
        const { hitCount } = cache.stats();
        while (cache.stats().hitCount === hitCount) await reader.get(key);
        await writer.set(key, value);
        // Only an invalidation ends this loop.
        while ((await reader.get(key)) !== value) await sleep(5);
        assert.equal(await reader.get(key), value);
    }

    await reader.del(key);
    assert.equal(await reader.get(key), null);
    await Promise.all([reader.close(), writer.close()]);
}

main();
