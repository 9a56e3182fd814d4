// Shows the state of the cluster, and asks for it again every two seconds. Whatever the ECS says is put into the page as text, never
// as markup.
'use strict';

const REFRESH_MS = 2000;
const ANSWER_MS = 8000;
// The seconds that the `recent` counts of an application or a database cover.
const RECENT_S = 10;
const ERRORS_SHOWN_MAX = 3;
const ABSENT_SHOWN_MAX = 3;
const HEADS = ['Server', 'State', 'Share', 'Data', 'Free disk', 'Memory', 'Connections', 'Requests/s', 'Slots'];
const ACTIVITY_HEADS = ['Connections', 'Requests/s', 'Errors/s', 'Slow/s', 'Evictions/s'];
const APPLICATION_HEADS = ['Application', 'State', 'Data', 'Keys', ...ACTIVITY_HEADS];
const DATABASE_HEADS = ['Database', 'Placement', 'Keys', 'Data', 'Policy', ...ACTIVITY_HEADS];
const INDEX_HEADS = ['Index', 'Owner', 'Documents', 'Left out', 'Memory of all copies'];
const NODE_HEADS = ['Node', 'State', 'Role', 'Decisions behind', 'Version'];
// Class and advice of each state of a server.
const STATES = {
  'serving': ['good', ''],
  'silent': ['bad', 'Start it again: it copies what it missed.'],
  'disk failed': ['bad', 'Look at the disk, then start the server again on the same folder.'],
  'disk full': ['warn', 'Free some space or add a server. Until then it refuses puts.'],
  'memory full': ['warn', 'Raise its --max-memory, add a server or delete keys. Until then it refuses puts.'],
  'no connection left': ['warn', 'It refuses new clients. Look for an application or a client that leaks connections.'],
  'away': ['bad', 'Start it again, or remove it with kvclient cluster leave.'],
  'leaving': ['rest', 'It hands its data over, and ends.'],
  'standby': ['rest', 'It waits until it is wanted.'],
};

const find = (id) => document.getElementById(id);
const number = (value) => value.toLocaleString('en');
const count = (value, thing) => `${number(value)} ${thing}${value === 1 ? '' : 's'}`;
const sum = (list, value) => list.reduce((all, one) => all + value(one), 0);

function bytes(value) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let unit = 0;
  for (; value >= 1024 && unit < units.length - 1; unit += 1) value /= 1024;
  return `${value.toLocaleString('en', { maximumFractionDigits: value < 10 && unit ? 1 : 0 })} ${units[unit]}`;
}

function make(name, attributes = {}, ...children) {
  const isDrawn = ['circle', 'text', 'title'].includes(name);
  const node = isDrawn ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  node.append(...children);
  return node;
}

function stateOf(server) {
  if (server.has_failed) return 'disk failed';
  const standing = server.standing.toLowerCase();
  if (standing !== 'serving') return standing;
  if (!server.is_seen) return 'silent';
  if (server.is_memory_full) return 'memory full';
  if (server.is_full) return 'disk full';
  return server.usage?.is_refusing ? 'no connection left' : 'serving';
}

// Returns whether another server runs at a server's address or under its host name.
function isReplaced(server, servers) {
  return servers.some((other) => other.id !== server.id && other.is_seen && (other.address === server.address || other.place === server.place));
}

// Returns a sentence that names the servers to start again, or none.
function absenceOf({ servers, is_starting: isStarting, strangers }) {
  // An ECS that has just started, or has the wrong folder, does not see servers that do run.
  if (isStarting || (strangers > 0 && !servers.some((server) => server.is_seen))) return '';
  const isAbsent = (server) => ['serving', 'away'].includes(server.standing.toLowerCase()) && !server.is_seen && !isReplaced(server, servers);
  const places = servers.filter(isAbsent).map((server) => server.place);
  if (places.length <= 1) return places.map((place) => `${place} does not answer: start it again. `).join('');
  const more = places.length > ABSENT_SHOWN_MAX ? ` and ${places.length - ABSENT_SHOWN_MAX} more` : '';
  return `${places.slice(0, ABSENT_SHOWN_MAX).join(', ')}${more} do not answer: start them again. `;
}

// Returns class, headline and explanation.
function verdict({ slots, servers, slot_count: all, replica_count: copies, ...status }) {
  const slotsAre = (some) => `${number(some)} of ${count(all, 'slot')}`;
  const waiting = sum(servers.filter((server) => !server.is_seen), (server) => server.primary);
  if (status.strangers > 0 && !servers.some((server) => server.is_seen)) {
    return ['bad', 'This ECS has the wrong folder', 'Its servers run on without it. Start it on its latest folder.'];
  }
  if (status.version === 0) return ['rest', 'No server yet', 'Start some: they register here.'];
  if (status.level < 8 && slots.waiting > 0) {
    return ['bad', 'No data is served', 'The format level must rise first. kvclient cluster status says what it waits for.'];
  }
  if (slots.without_primary > 0) {
    return ['bad', 'Some data is not served', `${slotsAre(slots.without_primary)} can be neither read nor written.`];
  }
  if (waiting > 0 && status.is_starting) return ['rest', 'The ECS has just started', 'Not all servers are connected yet.'];
  if (waiting > 0) return ['bad', 'Some data is not served now', `${slotsAre(waiting)} wait for servers that are silent.`];
  if (slots.waiting > 0) {
    return ['bad', 'Some data is not served now', `${slotsAre(slots.waiting)} wait for the copies of absent servers.`];
  }
  if (slots.refusing_writes > 0) {
    return ['bad', 'Some data cannot be written', `${slotsAre(slots.refusing_writes)} have too few copies to take writes.`];
  }
  if (servers.some((server) => server.is_full && server.primary + server.backup > 0)) {
    return ['bad', 'Some data cannot be written', 'The disk or the memory of a server is full, so puts to its slots are refused.'];
  }
  if (status.differences?.length > 0) {
    const [{ address, primary_address: primary, slot_count: slotCount }, ...rest] = status.differences;
    const more = rest.length > 0 ? ` (and ${count(rest.length, 'more pair')} of servers)` : '';
    const first = `${address} differs from the primary ${primary} in ${count(slotCount, 'slot')}${more}.`;
    return ['bad', 'Copies differ', `${first} Name the wrong server with kvclient cluster discard.`];
  }
  if (slots.short_of_copies > 0) {
    const isCounted = (server) => server.owned > 0 || (server.standing.toLowerCase() === 'away' && !isReplaced(server, servers));
    const advice = servers.filter(isCounted).length < copies ? ' Start more servers.' : '';
    return ['warn', 'All data is served, copies are missing', `${slotsAre(slots.short_of_copies)} have fewer than ${copies} copies.${advice}`];
  }
  const served = `All ${count(all, 'slot')} have their ${copies === 1 ? 'copy' : `${copies} copies`}.`;
  const troubled = servers.filter((server) => ['bad', 'warn'].includes(STATES[stateOf(server)][0]));
  if (troubled.length > 0) return ['warn', `All data is served, ${count(troubled.length, 'server')} in trouble`, served];
  if (status.databases?.some((one) => one.is_unowned && one.keys > 0)) {
    return ['warn', 'Some keys have no owner', 'Their applications are gone. kvclient app add NAME --adopt takes them back.'];
  }
  const needy = (status.applications ?? []).filter((one) => one.warnings.length > 0).map((one) => one.name);
  if (needy.length > 0) {
    const who = needy.length === 1 ? `application ${needy[0]} needs` : `${needy.length} applications need`;
    return ['warn', `All data is served, ${who} care`, served];
  }
  const silent = status.group?.nodes.filter((node) => !node.is_seen) ?? [];
  if (silent.length > 0) return ['warn', `All data is served, ${count(silent.length, 'node')} of the ECS silent`, served];
  for (const zone of [...status.zones].sort((one, other) => other.slots_at_risk - one.slots_at_risk)) {
    const loss = zone.slots_at_risk > 0 ? slotsAre(zone.slots_at_risk) : zone.is_ecs_at_risk && "the ECS's majority";
    if (loss) return ['warn', 'All data is served, but it depends on one zone', `Losing zone ${zone.name} would lose ${loss}.`];
  }
  if (status.slots_to_spread > 0) return ['warn', 'All data is served, copies are not spread over the zones', served];
  return ['good', 'All is well', served];
}

// Returns the same for a node that does not lead, and so knows nothing of the servers.
function followerVerdict({ leader, nodes }) {
  if (nodes.length === 0) return ['rest', 'This node has not joined the ECS yet', 'It keeps trying the addresses of --join.'];
  if (leader) return ['rest', 'Another node leads the ECS', `The page of the node at ${leader} shows the servers.`];
  return ['bad', 'This node sees no leader', 'Reads and writes go on, but without a leader no failed server is replaced.'];
}

function drawRing(servers, all) {
  const ring = find('ring');
  const parts = [];
  let start = 0;
  const gap = all / 250;
  for (const { owned, name, label, state } of servers.filter((server) => server.owned > 0)) {
    const share = `${name}: ${percent(owned, all)}, ${state}`;
    parts.push(make('circle', {
      cx: 100, cy: 100, r: 80, class: STATES[state][0], pathLength: all, transform: 'rotate(-90 100 100)',
      'stroke-dasharray': owned === all ? 'none' : `${Math.max(owned - gap, gap)} ${all}`, 'stroke-dashoffset': -start,
    }, make('title', {}, share)));
    const angle = 2 * Math.PI * (start + owned / 2) / all;
    if (owned / all > 0.03) {
      const place = { x: 100 + 80 * Math.sin(angle), y: 100 - 80 * Math.cos(angle) };
      parts.push(make('text', place, STATES[state][0] === 'bad' ? `${label} ✕` : label));
    }
    start += owned;
  }
  const heard = servers.filter((server) => server.is_seen).length;
  parts.push(make('text', { class: 'middle', x: 100, y: 94 }, `${heard} of ${servers.length}`));
  parts.push(make('text', { class: 'below', x: 100, y: 114 }, 'servers answer'));
  ring.replaceChildren(...parts);
  const shares = servers.map(({ name, owned, state }) => `${name} ${percent(owned, all)}, ${state}`);
  ring.setAttribute('aria-label', `Shares of the ring: ${shares.join('; ')}`);
}

function percent(part, all) {
  return `${(100 * part / all).toLocaleString('en', { maximumFractionDigits: 1 })} %`;
}

function silenceOf({ is_seen, silent_ms }) {
  return is_seen || silent_ms === null ? '' : ` for ${count(Math.round(silent_ms / 1000), 'second')}`;
}

function rowOf(heads, cells, attributes) {
  const made = cells.map((cell, index) => make('td', { role: 'cell', 'data-head': heads[index] }, make('span', {}, cell)));
  return make('tr', { role: 'row', ...attributes }, ...made);
}

// Returns the name of a server or a node, with its zone below unless that is its host.
function withZone(name, { address, zone }) {
  const host = address.replace(/:\d+$|[[\]]/g, '');
  return zone && zone !== host ? make('span', {}, name, make('small', {}, `zone ${zone}`)) : name;
}

// Returns a figure, with its limit below if it has one.
function withLimit(value, max, write) {
  return make('span', { class: 'figure' }, write(value), max ? make('small', {}, `of ${write(max)}`) : '');
}

// Returns the cells of a server's memory and connections.
function usageCells(usage) {
  if (!usage) return ['unknown', 'unknown'];
  const memory = usage.memory_bytes === null ? 'unknown' : withLimit(usage.memory_bytes, usage.max_memory_bytes, bytes);
  return [memory, withLimit(usage.connections, usage.max_connections, number)];
}

// Returns the rate of a recent count. A low one has a decimal, so that a single command shows.
function rateOf(recent) {
  return (recent / RECENT_S).toLocaleString('en', { maximumFractionDigits: recent < 10 * RECENT_S ? 1 : 0 });
}

// Returns a line for each of the commonest errors of the last seconds.
function errorLines(errors) {
  const recent = errors.filter((one) => one.recent > 0 && !one.is_probe).slice(0, ERRORS_SHOWN_MAX);
  return recent.map(({ code, command, lacking }) => {
    const cause = lacking ? ` (${lacking} is not supported)` : '';
    return make('small', {}, `${code} for ${command?.toUpperCase().replace('|', ' ') ?? 'an unknown command'}${cause}`);
  });
}

// Returns the cells under ACTIVITY_HEADS, for an application or a database.
function activityCells({ connections, recent, common_errors: errors = [] }) {
  const withMean = (some, us, attributes) => {
    const ms = us / some / 1000;
    const mean = `${ms.toLocaleString('en', { maximumFractionDigits: ms < 10 ? 2 : 0 })} ms each`;
    return some > 0 ? make('span', { class: 'figure' }, make('span', attributes, rateOf(some)), make('small', {}, mean)) : '0';
  };
  return [
    number(connections),
    withMean(recent.requests, recent.request_us, {}),
    make('span', {}, make('span', recent.errors > 0 ? { class: 'notable' } : {}, rateOf(recent.errors)), ...errorLines(errors)),
    withMean(recent.slow_commands, recent.slow_us, { class: 'notable' }),
    rateOf(recent.evictions),
  ];
}

function policyOf(one) {
  return one.is_relaxed ? `${one.policy}, relaxed` : one.policy;
}

// Returns the class and the name of an application's state.
function applicationState({ warnings, is_closed: isClosed }) {
  if (isClosed) return [warnings.length > 0 ? 'warn' : 'rest', 'closed'];
  return warnings.length > 0 ? ['warn', 'needs care'] : ['good', 'well'];
}

function applicationRow(one) {
  const [kind, word] = applicationState(one);
  const name = make('span', {}, one.name, make('small', {}, `${one.is_pinned ? 'pinned' : 'spread'}, ${policyOf(one)}`));
  const state = make('span', { class: `figure state ${kind}` }, word);
  const text = bytes(one.bytes) + (one.max_bytes > 0 ? ` of ${bytes(one.max_bytes)}` : '');
  const data = make('span', { class: 'figure' }, text);
  if (one.max_bytes > 0) {
    // A cache lives at its limit, and a closed application refuses nobody. Only the others change their colour.
    const colours = one.is_cache || one.is_closed ? {} : { high: 0.8 * one.max_bytes, optimum: 0 };
    data.append(make('meter', { max: one.max_bytes, value: one.bytes, ...colours, 'aria-label': text }));
  }
  const keys = make('span', { class: 'figure' }, number(one.keys));
  if (one.largest_bytes > 0) keys.append(make('small', {}, `largest ${bytes(one.largest_bytes)}`));
  return rowOf(APPLICATION_HEADS, [name, state, data, keys, ...activityCells(one)], { 'data-application': one.name });
}

function showApplications(applications) {
  find('users').hidden = applications.length === 0;
  find('applications').replaceChildren(...applications.map(applicationRow));
}

function row(server, all, free) {
  const [kind, advice] = STATES[server.state];
  const silence = silenceOf(server);
  const state = make('span', {}, make('span', { class: `state ${kind}` }, server.state + (server.state === 'silent' ? silence : '')));
  if (advice) state.append(make('small', {}, advice));
  const cells = [
    withZone(`${server.label}. ${server.name}`, server), state, percent(server.owned, all), bytes(server.bytes),
    free === undefined ? 'unknown' : bytes(free), ...usageCells(server.usage), number(server.rate), number(server.primary + server.backup),
  ];
  return rowOf(HEADS, cells, { 'data-state': server.state });
}

function nodeRow(node, group) {
  const state = make('span', { class: `state ${node.is_seen ? 'good' : 'bad'}` }, node.is_seen ? 'answers' : `silent${silenceOf(node)}`);
  const name = node.id === group.node ? `${node.address} (this node)` : node.address;
  const cells = [withZone(name, node), state, node.role, node.lag === null ? 'unknown' : number(node.lag), node.program ?? 'unknown'];
  return rowOf(NODE_HEADS, cells, { 'data-role': node.role });
}

// Shows the nodes of the ECS, with `notes` below them.
function showGroup(group, notes) {
  find('nodes').replaceChildren(...group.nodes.map((node) => nodeRow(node, group)));
  find('notes').replaceChildren(...notes.map(hintOf));
  find('group').classList.remove('old');
}

function moveOf(move, names) {
  const all = move.done + move.to_do;
  const what = [`${names.get(move.to)} has ${number(move.done)} of ${count(all, 'slot')} that it should have`];
  if (move.to_do > 0) what.push(`${bytes(move.bytes_to_do)} to copy`);
  if (move.hand_overs > 0) what.push(`${number(move.hand_overs)} to take over`);
  const text = what.join(', ');
  return make('li', {}, text, make('progress', { max: all, value: move.done, 'aria-label': text }));
}

// Returns a text of the ECS. There a server has its id and address, of which the address is enough here, and commands are in backquotes.
function hintOf(hint) {
  const parts = hint.replace(/[0-9a-f]{32} \(([^()]*)\)/g, '$1').split('`');
  return make('li', {}, ...parts.map((part, index) => (index % 2 ? make('code', {}, part) : part)));
}

// Returns a line for the applications, and one for each other database that has keys or is pinned.
// Each server counts those of the slots that it leads.
function keyLines(servers, status) {
  const counts = servers.filter((server) => server.primary > 0).map((server) => status.key_counts[server.id]);
  if (counts.includes(undefined) || status.slots.without_primary > 0) return ['Keys: not all servers have counted theirs.'];
  const applications = status.applications ?? [];
  // Each server's list ends at its own highest database.
  const totals = Array.from({ length: Math.max(0, ...counts.map((one) => one.length)) }, (_, database) => sum(counts, (one) => one[database] ?? 0));
  const lines = totals.flatMap((total, database) => {
    if (applications.some((one) => one.databases.includes(database))) return [];
    const isPinned = (status.pinned ?? []).some((one) => one.database === database);
    return total > 0 || isPinned ? [`Database ${database}${isPinned ? ', pinned' : ''}: ${count(total, 'key')}`] : [];
  });
  if (applications.length > 0) lines.unshift(`Applications: ${count(sum(applications, (one) => one.keys), 'key')}`);
  return lines.length > 0 ? lines : ['No keys.'];
}

// The oldest of the servers' times counts, because the backup of one server may lack slots.
function backupLines(servers, status) {
  const holders = servers.filter((server) => server.primary + server.backup > 0);
  const answers = holders.map((server) => status.last_backup_at_s[server.id]).filter((time) => time !== undefined);
  const times = answers.filter((time) => time !== null);
  // A history that has a restore point restores all that a backup would.
  if (times.length === 0 && status.history?.restorable_at_ms) return [];
  if (times.length === 0) return [`Last backup: ${answers.length > 0 ? 'none' : 'unknown'}`];
  const time = new Date(Math.min(...times) * 1000).toLocaleString('en', { dateStyle: 'medium', timeStyle: 'long' });
  const without = answers.length - times.length;
  return [`Last backup: ${time}${without > 0 ? `, without ${count(without, 'server')}` : ''}`];
}

// Returns a line with the age of the newest restore point, if a history is kept.
function historyLines({ history }) {
  if (!history) return [];
  const [seconds, unit] = [[86400, 'day'], [3600, 'hour'], [60, 'minute']].find(([one]) => history.age_s >= 2 * one) ?? [1, 'second'];
  const age = count(Math.floor(history.age_s / seconds), unit);
  return [history.restorable_at_ms === null ? `History: no restore point yet, ${age} after its start` : `History: the newest restore point is ${age} old`];
}

function show(status) {
  const { group } = status;
  const isLeader = 'servers' in status;
  find('state').hidden = !isLeader;
  find('group').hidden = (group?.nodes.length ?? 0) < (isLeader ? 2 : 1);
  if (!isLeader) {
    say(...followerVerdict(group));
    find('about').textContent = '';
    showGroup(group, group.hints);
    return;
  }
  showCluster(status);
  if (!group) return;
  const spare = group.spare_count;
  showGroup(group, [spare > 0 ? `The ECS can lose ${count(spare, 'voter')} and still decide.` : 'One more loss stops decisions.']);
}

function showCluster(status) {
  const all = status.slot_count;
  const hasLeft = (one) => one.standing.toLowerCase() === 'leaving' && !one.is_seen && one.primary + one.backup + one.learner === 0;
  const servers = status.servers.filter((server) => !hasLeft(server))
    .sort((one, other) => one.address.localeCompare(other.address, 'en', { numeric: true }))
    .map((server, index) => ({ ...server, place: server.name ?? server.address, name: server.address, label: String(index + 1), state: stateOf(server) }))
    .map((server) => ({ ...server, rate: status.requests_a_second[server.id] ?? 0 }));
  const names = new Map(servers.map((server) => [server.id, server.name]));
  const [kind, headline, explanation] = verdict({ ...status, servers });
  say(kind, headline, absenceOf({ ...status, servers }) + explanation);
  const rate = sum(servers, (server) => server.rate);
  find('about').textContent =
    `Cluster ${status.cluster.slice(0, 8)} · ${count(rate, 'request')} a second · ${bytes(sum(servers, (server) => server.bytes))} stored`;
  drawRing(servers, all);
  const hints = status.hints.map(hintOf);
  find('warnings').replaceChildren(...(hints.length ? hints : [make('li', {}, 'Nothing.')]));
  const data = [...keyLines(servers, status), ...backupLines(servers, status), ...historyLines(status)];
  find('data').replaceChildren(...data.map((line) => make('li', {}, line)));
  find('moves').replaceChildren(...status.moves.map((move) => moveOf(move, names)));
  find('copying').hidden = status.moves.length === 0;
  find('servers').replaceChildren(...servers.map((server) => row(server, all, status.free_disk_bytes[server.id])));
  showApplications(status.applications ?? []);
  showDatabases((status.databases ?? []).filter((one) => !one.application));
  showIndexes([...status.applications ?? [], ...status.databases ?? []]);
  find('state').classList.remove('old');
}

function showDatabases(databases) {
  const cellsOf = (one) => [
    `${one.database}${one.is_unowned && one.keys > 0 ? ', no owner' : ''}`, one.is_pinned ? 'pinned' : 'spread',
    number(one.keys), bytes(one.bytes), policyOf(one), ...activityCells(one),
  ];
  find('in-use').hidden = databases.length === 0;
  find('databases').replaceChildren(...databases.map((one) => rowOf(DATABASE_HEADS, cellsOf(one))));
}

// Shows the indexes of applications and of shared databases.
function showIndexes(owners) {
  const rows = owners.flatMap((owner) => (owner.indexes ?? []).map((index) => rowOf(INDEX_HEADS, [
    index.name, `${owner.name ?? 'shared'}, database ${index.database}`,
    index.is_unloaded ? make('span', { class: 'notable' }, 'unloaded') : number(index.documents),
    make('span', index.left_out > 0 ? { class: 'notable' } : {}, number(index.left_out)), bytes(index.memory_bytes),
  ])));
  find('search').hidden = rows.length === 0;
  find('indexes').replaceChildren(...rows);
}

// Changes only what differs, so that screen readers do not repeat it.
function say(kind, headline, explanation) {
  const [head, text] = find('verdict').children;
  find('verdict').className = kind;
  if (head.textContent !== headline) head.textContent = headline;
  if (text.textContent !== explanation) text.textContent = explanation;
  document.title = `${headline} – Ringcask`;
}

let isPaused = false;

async function refresh() {
  if (isPaused || document.hidden) return;
  try {
    const reply = await fetch('/status.json', { signal: AbortSignal.timeout(ANSWER_MS) });
    if (reply.ok) show(await reply.json());
    else fail(await reply.text());
  } catch {
    fail(find('group').hidden ? 'Reads and writes go on without it. Start it again on its folder.'
      : 'Open the page of another node, and start this one again on its folder.');
  }
}

function fail(why) {
  const parts = [find('state'), find('group')];
  const isShown = parts.some((part) => !part.hidden);
  const who = find('group').hidden ? 'The ECS' : 'This node of the ECS';
  say('bad', `${who} does not answer`, why + (isShown ? ' Below is what it said last.' : ''));
  parts.forEach((part) => part.classList.add('old'));
}

async function keepRefreshing() {
  await refresh();
  setTimeout(keepRefreshing, REFRESH_MS);
}

const TABLES = {
  'application-heads': APPLICATION_HEADS, 'heads': HEADS, 'database-heads': DATABASE_HEADS, 'index-heads': INDEX_HEADS, 'node-heads': NODE_HEADS,
};
for (const [id, heads] of Object.entries(TABLES)) {
  find(id).append(...heads.map((head) => make('th', { role: 'columnheader', scope: 'col' }, head)));
}
find('pause').addEventListener('click', () => {
  isPaused = !isPaused;
  find('pause').textContent = isPaused ? 'Resume' : 'Pause';
  refresh();
});
document.addEventListener('visibilitychange', refresh);
keepRefreshing();
