// redis-om for Node, on hashes and on JSON documents. The argument is an application's address.
const assert = require('node:assert/strict');
const { createClient } = require('redis');
const { EntityId, Repository, Schema } = require('redis-om');

const FIELDS = {
  name: { type: 'string' },
  bio: { type: 'text', sortable: true },
  age: { type: 'number', sortable: true },
  isMember: { type: 'boolean' },
  skills: { type: 'string[]' },
  joined: { type: 'date' },
  home: { type: 'point' },
};

const PEOPLE = [
  { name: 'Ann Lee', bio: 'drinks green tea', age: 30, isMember: true, skills: ['rust', 'go'], joined: new Date('2020-01-01'), home: { longitude: 13.4, latitude: 52.5 } },
  { name: 'bob@shop.example', bio: 'reads books', age: 40, isMember: false, skills: ['go'], joined: new Date('2024-01-01'), home: { longitude: 2.35, latitude: 48.85 } },
];

async function use(redis, dataStructure) {
  const people = new Repository(new Schema(`person-${dataStructure}`, FIELDS, { dataStructure }), redis);
  // This drops an index that does not exist, and compares the error with Redis's.
  await people.createIndex();
  const [ann] = await Promise.all(PEOPLE.map((person) => people.save(person)));
  assert.deepEqual((await people.fetch(ann[EntityId])).skills, ['rust', 'go']);

  const where = (field) => people.search().where(field);
  for (const [search, ages] of [
    [where('name').equals('Ann Lee'), [30]],
    [where('name').equals('bob@shop.example'), [40]],
    [where('name').not.equals('Ann Lee'), [40]],
    [where('bio').matches('teas'), [30]],
    [where('bio').matchesExactly('green tea'), [30]],
    [where('bio').matches('boks', { fuzzyMatching: true }), [40]],
    [where('age').between(35, 45).or('isMember').true(), [40, 30]],
    [where('skills').contains('go').and('skills').not.contains('rust'), [40]],
    [where('joined').before('2022-01-01'), [30]],
    [where('home').inRadius((circle) => circle.origin(13, 52.5).radius(50).kilometers), [30]],
  ]) {
    const found = await search.sortDescending('age').return.all({ pageSize: 1 });
    assert.deepEqual(found.map((person) => person.age), ages, search.query);
  }
  assert.equal((await people.search().return.min('bio')).name, 'Ann Lee');
  await people.remove(ann[EntityId]);
  assert.equal(await people.search().return.count(), 1);
  await people.dropIndex();
  console.log('ok', dataStructure);
}

async function main() {
  const redis = await createClient({ url: process.argv[2] }).connect();
  for (const dataStructure of ['JSON', 'HASH']) await use(redis, dataStructure);
  await redis.quit();
}

main();
