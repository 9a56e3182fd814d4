// node-redis' commands, transactions, WATCH, pipelines, scans and scripts.
const assert = require('node:assert/strict');
const { createClient, defineScript, WatchError } = require('redis');

const addIfThere = defineScript({
    NUMBER_OF_KEYS: 1,
    SCRIPT: "if redis.call('EXISTS', KEYS[1]) == 0 then return nil end return redis.call('INCRBY', KEYS[1], ARGV[1])",
    parseCommand(parser, key, addend) {
        parser.pushKey(key);
        parser.push(String(addend));
    },
    transformReply: (reply) => reply,
});

async function main() {
    const client = createClient({ url: `redis://${process.argv[2]}`, scripts: { addIfThere } });
    client.on('error', (error) => console.error(error));
    await client.connect();
    const key = 'node_redis:key';

    await client.del(key);
    assert.equal(await client.get(key), null);
    assert.equal(await client.set(key, 'ä\r\n', { expiration: { type: 'EX', value: 100 } }), 'OK');
    assert.equal(await client.get(key), 'ä\r\n');
    assert.ok((await client.ttl(key)) > 90);
    assert.equal(await client.set(key, 'other', { condition: 'NX' }), null);
    await client.set(key, 5);
    assert.equal(await client.incrBy(key, 3), 8);
    assert.equal(await client.ttl(key), -1);

    assert.deepEqual(await client.multi().incr(key).get(key).exec(), [9, '9']);
    await client.watch(key);
    const other = await client.duplicate().connect();
    await other.set(key, 'touched');
    await assert.rejects(client.multi().set(key, 'lost').exec(), WatchError);
    assert.equal(await client.get(key), 'touched');
    await other.close();

    const keys = Array.from({ length: 500 }, (_, i) => `node_redis:scan:${i}`);
    // Sent at once, without waiting for replies.
    await Promise.all(keys.map((name, i) => client.set(name, i)));
    assert.deepEqual(await client.mGet(keys), keys.map((_, i) => String(i)));
    const seen = new Set();
    for await (const page of client.scanIterator({ MATCH: 'node_redis:scan:*', COUNT: 50 })) page.forEach((name) => seen.add(name));
    assert.deepEqual([...seen].sort(), [...keys].sort());
    assert.equal(await client.del(keys), 500);

    assert.equal(await client.addIfThere('node_redis:scan:0', 4), null);
    await client.set(key, 1);
    assert.equal(await client.addIfThere(key, 4), 5);
    await client.close();
}

main();
