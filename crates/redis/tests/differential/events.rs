//! Checks that each command produces the same keyspace events as in Redis 7.4, in the same order
//! for each key. `docs/reference/pubsub.md` lists the intended differences.

use std::collections::BTreeMap;

use harness::resp::Resp;
use redis::KeyEvent;

use super::compare::{Mode, Side as _, Step};
use super::local::Local;
use super::remote::{Reference, Value};
use super::templates::Templates;

const SEED_COUNT: u64 = 6;
const CLASSES: &[u8] = b"g$lshztn";

/// The events on each channel.
type Events = BTreeMap<String, Vec<String>>;

/// Collects Ringcask's events of the selected classes.
#[derive(Clone)]
pub(crate) struct ReceivedEvents {
    classes: Vec<u8>,
    events: Events,
}

impl ReceivedEvents {
    pub(crate) fn add(&mut self, KeyEvent { class, what, name }: KeyEvent<'_>) {
        if self.classes.contains(&class) {
            let (database, key) = record_names::key_in(name).unwrap();
            let channel = format!("__keyspace@{database}__:{}", key.escape_ascii());
            self.events.entry(channel).or_default().push(what.escape_ascii().to_string());
        }
    }
}

impl Local {
    /// Executes a command, and returns the events of all its keys.
    pub(crate) fn events_of(&mut self, line: &str) -> Vec<String> {
        self.heard = Some(ReceivedEvents { classes: b"g$ht".into(), events: Events::new() });
        self.ask(line);
        self.heard.take().unwrap().events.into_values().flatten().collect()
    }
}

/// Returns the events that Redis has sent since the last call.
fn take_events(subscriber: &mut Resp) -> Events {
    let mut events = Events::new();
    let mut message = subscriber.say(&[b"PING"]);
    while let [_, _, channel, what] = message.texts()[..] {
        let channel = channel.escape_ascii().to_string();
        events.entry(channel).or_default().push(what.escape_ascii().to_string());
        message = Value::read(&mut &subscriber.reply()[..]);
    }
    events
}

fn has_past_deadline(args: &[&[u8]]) -> bool {
    args.windows(2).any(|pair| matches!(pair, [b"EXAT" | b"PXAT", time] if time.len() < 10))
}

/// Returns whether an event must appear on both sides.
fn is_compared(event: &str, command: &[u8], has_written: bool) -> bool {
    match event {
        // Redis also announces a trim that keeps all elements.
        "ltrim" => command == b"LTRIM" && has_written,
        // As in Redis 7.0, only a read or a claim that gets entries creates its consumer.
        "xgroup-createconsumer" => false,
        "xgroup-delconsumer" => has_written,
        _ => true,
    }
}

/// Runs commands on both sides, and returns the differences and the number of events.
fn compare(steps: &[Step], classes: Vec<u8>, reference: &mut Reference) -> (Vec<String>, usize) {
    let redis = &mut reference.remote;
    redis.last_of("RESET,FLUSHALL");
    redis.say(&[b"CONFIG", b"SET", b"notify-keyspace-events", &[b"K", &classes[..]].concat()]);
    let mut subscriber = Resp::connect(reference.address);
    subscriber.say(&[b"PSUBSCRIBE", b"__keyspace@*"]);
    let heard = Some(ReceivedEvents { classes, events: Events::new() });
    let mut local = Local { heard, ..Local::new(64) };
    local.cx.chunk_len = 2;
    local.cx.plain_len_max = 4 * local.cx.chunk_len;
    let mut differences = Vec::new();
    let mut event_count = 0;
    for Step { mode, args } in steps {
        let args: Vec<_> = args.iter().map(Vec::as_slice).collect();
        let old_write_count = local.costs.write_count;
        let reply = local.say(&args);
        let mut ours = std::mem::take(&mut local.heard.as_mut().unwrap().events);
        // Skip commands that fail without writing. Another test compares errors, some of which
        // follow Redis 7.0.
        if reply.kind == b'-' && (args[0] != b"EVAL" || local.costs.write_count == old_write_count)
        {
            assert!(ours.is_empty(), "{reply:?} has {ours:?}");
            continue;
        }
        match mode {
            Mode::Blocks => redis.say_without_waiting(&args),
            _ => redis.say(&args),
        };
        let mut theirs = take_events(&mut subscriber);
        event_count += theirs.values().flatten().count();
        if *mode == Mode::Pops {
            // The two sides have popped different random members, so make Redis's set equal to
            // ours.
            let left = local.say(&[b"SMEMBERS", args[1]]);
            let old = redis.say(&[b"SMEMBERS", args[1]]);
            redis.say(&[&[b"SADD", args[1]], &left.texts()[..]].concat());
            for member in old.texts().into_iter().filter(|it| !left.texts().contains(it)) {
                redis.say(&[b"SREM", args[1], member]);
            }
            take_events(&mut subscriber);
        }
        let is_set = args.contains(&&b"SET"[..]);
        if is_set && has_past_deadline(&args) || args.contains(&&b"FAIL"[..]) {
            continue;
        }
        for events in [&mut ours, &mut theirs] {
            for names in events.values_mut() {
                names.retain(|name| {
                    is_compared(name, args[0], local.costs.write_count > old_write_count)
                });
            }
            events.retain(|_, names| !names.is_empty());
        }
        if ours != theirs {
            let command = args.join(&b' ').escape_ascii().to_string();
            differences.push(format!("{command:.200}: ours {ours:?}, theirs {theirs:?}"));
        }
    }
    (differences, event_count)
}

#[test]
fn random_commands_have_the_events_of_redis() {
    let Some(mut reference) = Reference::start() else { return };
    let mut all = Vec::new();
    let mut event_count = 0;
    for templates in [Templates::load(), Templates::load_newer()] {
        for seed in super::seeds(SEED_COUNT) {
            // Omitting some classes shows that each event belongs to the right class.
            let mut random = fastrand::Rng::with_seed(seed);
            let classes = CLASSES.iter().copied().filter(|_| random.u8(..5) > 0).collect();
            let (differences, count) =
                compare(&templates.sequence(seed, None), classes, &mut reference);
            all.extend(differences.iter().map(|text| format!("seed {seed}: {text}")));
            event_count += count;
        }
    }
    assert!(all.is_empty(), "{}", all.join("\n"));
    assert!(event_count > 0);
}
