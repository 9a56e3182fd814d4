// Keyv's Redis store. `setMany` is a transaction over all its keys, and hides a refusal from its caller.
const assert = require('node:assert/strict');
const { createKeyv } = require('@keyv/redis');

async function main() {
    const keyv = createKeyv(`redis://${process.argv[2]}`, { namespace: 'keyv' });
    const keys = Array.from({ length: 50 }, (_, index) => `key${index}`);

    await keyv.clear();
    await keyv.setMany(keys.map((key) => ({ key, value: { key }, ttl: 100_000 })));
    assert.deepEqual(await keyv.getMany(keys), keys.map((key) => ({ key })));
    await keyv.deleteMany(keys.slice(1));
    assert.deepEqual(await keyv.hasMany(keys.slice(0, 2)), [true, false]);
    await keyv.disconnect();
}

main();
