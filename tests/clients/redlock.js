// redlock over ioredis: lock, extend, unlock, a lock that another owner holds, and one of two resources.
const assert = require('node:assert/strict');
const Redis = require('ioredis');
const Redlock = require('redlock');

async function main() {
    const client = new Redis(`redis://${process.argv[2]}`);
    const patient = new Redlock([client], { retryCount: 200, retryDelay: 20, retryJitter: 10 });
    const hasty = new Redlock([client], { retryCount: 0 });
    const name = 'redlock:lock';
    await client.del(name);

    const lock = await patient.lock(name, 10_000);
    assert.equal(await client.get(name), lock.value);
    await assert.rejects(hasty.lock(name, 1000), Redlock.LockError);
    await lock.extend(100_000);
    assert.ok((await client.pttl(name)) > 90_000);
    await lock.unlock();
    await assert.rejects(lock.extend(1000), Redlock.LockError);

    let held = 0;
    const work = async () => {
        const mine = await patient.lock(name, 10_000);
        held += 1;
        assert.equal(held, 1);
        await client.ping();
        held -= 1;
        await mine.unlock();
    };
    await Promise.all(Array.from({ length: 10 }, work));
    assert.equal(await client.exists(name), 0);

    const both = await hasty.lock([name, 'redlock:other'], 10_000);
    assert.deepEqual(await client.mget(name, 'redlock:other'), [both.value, both.value]);
    await assert.rejects(hasty.lock(['redlock:third', 'redlock:other'], 1000), Redlock.LockError);
    await both.extend(100_000);
    await both.unlock();
    assert.equal(await client.exists(name, 'redlock:other', 'redlock:third'), 0);
    await client.quit();
}

main();
