// The Sentinel client of ioredis. run.sh describes the settings.
const fs = require('node:fs');
const readline = require('node:readline');
const { setTimeout } = require('node:timers/promises');
const Redis = require('ioredis');

const { SENTINELS, JOB_LOG, TLS_CA, REDIS_USER: username, REDIS_PASSWORD: password } = process.env;
const sentinels = SENTINELS.split(' ').map((it) => it.split(':')).map(([host, port]) => ({ host, port: Number(port) }));
const { MASTER_NAME = 'mymaster', APPLICATION_PASSWORD } = process.env;
const options = { sentinels, name: MASTER_NAME, password: APPLICATION_PASSWORD, sentinelPassword: APPLICATION_PASSWORD };
if (TLS_CA) {
    const tls = { ca: fs.readFileSync(TLS_CA) };
    Object.assign(options, { username, password, sentinelUsername: username, sentinelPassword: password });
    Object.assign(options, { tls, sentinelTLS: tls, enableTLSForSentinelMode: true });
}
const redis = new Redis(options).on('error', (error) => console.error(error.message));

async function write(name) {
    for (;;) {
        try {
            return await redis.sadd('ioredis', name);
        } catch (error) {
            console.error(error.message);
            await setTimeout(50);
        }
    }
}

async function main() {
    for await (const name of readline.createInterface({ input: process.stdin })) {
        await write(name);
        fs.appendFileSync(JOB_LOG, `${name} ${Date.now() / 1000}\n`);
    }
    redis.disconnect();
}

main();
