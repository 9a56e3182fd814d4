// A web application in Express whose sessions connect-redis keeps.
const assert = require('node:assert/strict');
// The package is only for `import`, which does not look in NODE_PATH. So its file is named.
const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis/dist/connect-redis.js`);
const express = require('express');
const session = require('express-session');
const { createClient } = require('redis');

async function main() {
    const client = createClient({ url: `redis://${process.argv[2]}` });
    client.on('error', (error) => console.error(error));
    await client.connect();
    const store = new RedisStore({ client, prefix: 'connect_redis:' });
    await store.clear();

    const app = express();
    app.use(session({ store, secret: 'for tests', resave: false, saveUninitialized: false, cookie: { maxAge: 100_000 } }));
    app.get('/visit', (request, response) => {
        request.session.visits = (request.session.visits ?? 0) + 1;
        response.json(request.session.visits);
    });
    app.get('/look', (request, response) => response.json(request.session.visits ?? 0));
    app.get('/leave', (request, response, next) => request.session.destroy((error) => (error ? next(error) : response.json('bye'))));
    const server = app.listen(0, '127.0.0.1');
    await new Promise((resolve) => server.once('listening', resolve));

    const visitor = () => {
        let cookie = '';
        return async (page) => {
            const response = await fetch(`http://127.0.0.1:${server.address().port}/${page}`, { headers: { cookie } });
            assert.equal(response.status, 200, await response.clone().text());
            cookie = response.headers.get('set-cookie')?.split(';')[0] ?? cookie;
            return response.json();
        };
    };
    const ada = visitor();
    const bob = visitor();
    assert.equal(await ada('visit'), 1);
    assert.equal(await bob('visit'), 1);
    assert.equal(await ada('visit'), 2);
    // Only reads the session, so the store just extends its time to live.
    assert.equal(await ada('look'), 2);
    assert.equal(await store.length(), 2);
    assert.deepEqual((await store.all()).map(({ visits }) => visits).sort(), [1, 2]);
    const [id] = await store.ids();
    assert.ok((await client.ttl(`connect_redis:${id}`)) > 90);

    assert.equal(await ada('leave'), 'bye');
    assert.equal(await ada('look'), 0);
    assert.equal(await bob('look'), 1);
    await store.clear();
    assert.equal(await store.length(), 0);

    server.close();
    server.closeAllConnections();
    await client.close();
}

main();
