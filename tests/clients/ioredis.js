// ioredis' commands, transactions, pipelines, scans and scripts.
const assert = require('node:assert/strict');
const Redis = require('ioredis');

async function main() {
    const client = new Redis(`redis://${process.argv[2]}`);
    const key = 'ioredis:key';

    await client.del(key);
    assert.equal(await client.get(key), null);
    assert.equal(await client.set(key, 'ä\r\n', 'EX', 100), 'OK');
    assert.equal(await client.get(key), 'ä\r\n');
    assert.deepEqual(await client.getBuffer(key), Buffer.from('ä\r\n'));
    assert.ok((await client.ttl(key)) > 90);
    assert.equal(await client.set(key, 'other', 'NX'), null);
    await client.set(key, 5);
    assert.equal(await client.incrby(key, 3), 8);
    assert.equal(await client.ttl(key), -1);

    assert.deepEqual(await client.multi().incr(key).get(key).exec(), [[null, 9], [null, '9']]);
    // A command that fails does not undo the others.
    const [, [failure]] = await client.multi().set(key, 'text').incr(key).exec();
    assert.match(failure.message, /not an integer/);
    assert.equal(await client.get(key), 'text');

    const keys = Array.from({ length: 500 }, (_, i) => `ioredis:scan:${i}`);
    const pipeline = client.pipeline();
    keys.forEach((name, i) => pipeline.set(name, i));
    assert.ok((await pipeline.exec()).every(([error, reply]) => error === null && reply === 'OK'));
    assert.deepEqual(await client.mget(keys), keys.map((_, i) => String(i)));
    const seen = new Set();
    for await (const page of client.scanStream({ match: 'ioredis:scan:*', count: 50 })) page.forEach((name) => seen.add(name));
    assert.deepEqual([...seen].sort(), [...keys].sort());
    assert.equal(await client.del(keys), 500);

    client.defineCommand('addIfThere', {
        numberOfKeys: 1,
        lua: "if redis.call('EXISTS', KEYS[1]) == 0 then return nil end return redis.call('INCRBY', KEYS[1], ARGV[1])",
    });
    assert.equal(await client.addIfThere('ioredis:scan:0', 4), null);
    await client.set(key, 1);
    assert.equal(await client.addIfThere(key, 4), 5);
    await client.quit();
}

main();
