// ioredis writes through one server while somebody kills another one of its cluster. Nothing acknowledged may get lost.
// Arguments: the address, and for how many seconds to write (default: 8). Prints `writing` once it writes.
const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const Redis = require('ioredis');

const url = `redis://${process.argv[2]}`;
const seconds = Number(process.argv[3] ?? 8);
const prefix = `survives.js:${randomUUID()}`;
const counter = `${prefix}:counter`;

// Tries again for five seconds, as the cluster may be recovering. Writing a value twice does no harm.
async function patiently(command) {
    const deadline = Date.now() + 5000;
    for (;;) {
        try {
            return await command();
        } catch (error) {
            if (Date.now() > deadline) throw error;
        }
        await sleep(100);
    }
}

async function main() {
    const client = new Redis(url, { commandTimeout: 5000 });
    // An INCR that is sent again after a lost connection may count twice.
    const once = new Redis(url, { commandTimeout: 5000, autoResendUnfulfilledCommands: false });
    for (const each of [client, once]) each.on('error', (error) => console.error(error.message));
    const keys = [];
    const counts = [];
    let errors = 0;
    let pause = 0;

    await patiently(() => client.set(counter, 0));
    console.log('writing');
    const end = Date.now() + seconds * 1000;
    const write = async (writer) => {
        let last = Date.now();
        for (let i = 0; last < end; i++) {
            const key = `${prefix}:${writer}:${i}`;
            await patiently(() => client.set(key, key));
            keys.push(key);
            try {
                counts.push(await once.incr(counter));
            } catch {
                errors += 1;
                await sleep(50);
            }
            pause = Math.max(pause, Date.now() - last);
            last = Date.now();
        }
    };
    await Promise.all(Array.from({ length: 8 }, (_, writer) => write(writer)));
    console.log(`acknowledged: ${keys.length} SET, ${counts.length} INCR; failed: ${errors} INCR; longest pause: ${pause / 1000} s`);

    assert.ok(counts.length > 0);
    assert.equal(new Set(counts).size, counts.length, 'two INCR got the same number');
    const total = Number(await patiently(() => client.get(counter)));
    assert.ok(total >= counts.length, `INCR got lost: the counter is ${total}`);
    assert.ok(total <= counts.length + errors, `INCR counted twice: the counter is ${total}`);
    for (let start = 0; start < keys.length; start += 500) {
        const some = keys.slice(start, start + 500);
        assert.deepEqual(await patiently(() => client.mget(some)), some);
        await patiently(() => client.del(some));
    }
    await client.del(counter);
    await Promise.all([client.quit(), once.quit()]);
}

main();
