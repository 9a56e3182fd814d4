// rate-limiter-flexible over ioredis.
const assert = require('node:assert/strict');
const Redis = require('ioredis');
const { RateLimiterRedis } = require('rate-limiter-flexible');

async function main() {
    const client = new Redis(`redis://${process.argv[2]}`);
    const limiter = new RateLimiterRedis({ storeClient: client, keyPrefix: 'rate_limit.js', points: 5, duration: 100, blockDuration: 200 });
    await limiter.delete('ada');
    assert.equal(await limiter.get('ada'), null);

    const attempts = await Promise.allSettled(Array.from({ length: 8 }, () => limiter.consume('ada')));
    assert.equal(attempts.filter(({ status }) => status === 'fulfilled').length, 5);
    // Other errors than «too many» are instances of Error.
    for (const { reason } of attempts.slice(5)) assert.equal(reason.remainingPoints, 0, reason);
    // Too many attempts block longer than the window lasts.
    assert.ok((await limiter.get('ada')).msBeforeNext > 150_000);

    await limiter.delete('ada');
    assert.equal((await limiter.consume('ada', 2)).remainingPoints, 3);
    assert.equal((await limiter.reward('ada', 1)).remainingPoints, 4);
    assert.equal((await limiter.penalty('ada', 3)).remainingPoints, 1);
    await limiter.block('ada', 50);
    await assert.rejects(limiter.consume('ada'), ({ msBeforeNext }) => msBeforeNext > 40_000);
    await client.quit();
}

main();
