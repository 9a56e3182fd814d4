//! The neighbours, whose data and connections must stay untouched: the clients of another
//! application, and the clients without an application.

use std::net::SocketAddr;

use harness::applications::log_in;
use harness::eventually;
use harness::resp::Resp;

/// Returns requests that store keys of all types, whose contents include `marker`.
pub(super) fn seed(marker: &str) -> Vec<String> {
    let requests = format!(
        "DEL l h set z x geo hll new awaited,MSET s {marker} n 7 {marker} {marker},\
         RPUSH l a s {marker},HSET h f {marker},SADD set a {marker},ZADD z 1 a 2 {marker},\
         XADD x 1-1 f {marker},XGROUP CREATE x g 0,GEOADD geo 1 1 a 2 2 {marker},PFADD hll {marker},\
         JSON.SET doc $ [\"{marker}\"]"
    );
    requests.split(',').map(str::to_owned).collect()
}

/// Returns a function library whose result includes `marker`. Its names are the same for every
/// marker.
pub(super) fn library(marker: &str) -> String {
    format!(
        "#!lua name=lib\nredis.register_function{{function_name='who',flags={{'no-writes'}},\
         callback=function(keys) return '{marker}' .. redis.call('get', keys[1]) end}}"
    )
}

/// Sends requests in one write, and returns a one-line summary (gist) of each reply.
pub(super) fn ask_all(client: &mut Resp, requests: &[String]) -> Vec<String> {
    client.send_together(requests);
    requests.iter().map(|_| client.gist()).collect()
}

/// One connection of each kind that is notified of changes: a subscriber, a shard subscriber and a
/// client-side cache.
pub(super) struct Listeners {
    subscriber: Resp,
    shard_subscriber: Resp,
    cache: Resp,
}

impl Listeners {
    pub(super) fn new(connect: impl Fn() -> Resp, marker: &str) -> Self {
        let [mut subscriber, mut shard_subscriber, mut cache] = [(); 3].map(|()| connect());
        for request in [format!("SUBSCRIBE {marker}"), "PSUBSCRIBE ?*".to_owned()] {
            assert!(subscriber.last_of(&request).contains("subscribe"));
        }
        assert!(shard_subscriber.last_of("SSUBSCRIBE room").contains("subscribe"));
        assert_eq!(cache.last_of("HELLO 3,CLIENT TRACKING ON BCAST"), "+OK");
        let mut listeners = Self { subscriber, shard_subscriber, cache };
        // Discard events of earlier writes that may still be in flight.
        listeners.heard(&mut connect());
        listeners
    }

    /// Makes `client` publish a message and write keys at all servers, and waits until the
    /// listeners have been notified. Returns everything else that they received meanwhile.
    pub(super) fn heard(&mut self, client: &mut Resp) -> Vec<String> {
        let keys: Vec<_> = (10..50).map(|number| format!("last{number}")).collect();
        let pairs: Vec<_> = keys.iter().map(|key| format!("{key} 1")).collect();
        let requests = format!("SPUBLISH room {},MSET {}", keys.concat(), pairs.join(" "));
        assert_eq!(client.last_of(&requests), "+OK");
        let mut heard = Vec::new();
        for listener in [&mut self.subscriber, &mut self.shard_subscriber, &mut self.cache] {
            let mut awaited = keys.clone();
            while !awaited.is_empty() {
                let gist = listener.gist();
                awaited.retain(|key| !gist.contains(key));
                let is_expected = match gist.strip_prefix("invalidate ") {
                    Some(keys) => keys.split(' ').all(|key| key.starts_with("last")),
                    None => gist.contains("last"),
                };
                if !is_expected {
                    heard.push(gist);
                }
            }
        }
        heard
    }
}

/// One neighbour's connections, which hold every kind of state that a command could disturb.
pub(super) struct Neighbour {
    pub(super) marker: &'static str,
    pub(super) client: Resp,
    pub(super) script_sha: String,
    /// The id and the address of the connection that waits for the list `awaited`.
    pub(super) blocked_id: String,
    pub(super) blocked_address: SocketAddr,
    blocked: Resp,
    watcher: Resp,
    listeners: Listeners,
    /// The neighbour's [`state`](Self::state) before any example was sent.
    first_state: Vec<String>,
}

impl Neighbour {
    /// Sets up the application with this password, or the clients without an application.
    pub(super) fn new(server: SocketAddr, password: Option<&str>, marker: &'static str) -> Self {
        let connect = || {
            let mut client =
                password.map_or_else(|| Resp::connect(server), |it| log_in(server, it));
            assert_eq!(client.last_of(&format!("CLIENT SETNAME {marker}")), "+OK");
            client
        };
        let mut client = connect();
        assert_eq!(client.last_of("CONFIG SET notify-keyspace-events KA"), "+OK");
        for database in [1, 0] {
            assert_eq!(client.last_of(&format!("SELECT {database}")), "+OK");
            assert!(!ask_all(&mut client, &seed(marker)).iter().any(|it| it.starts_with('-')));
            assert_eq!(client.last_of(&format!("FT.CREATE all SCHEMA f AS {marker} TAG")), "+OK");
        }
        assert_eq!(client.ask(&["FUNCTION", "LOAD", &library(marker)]), b"$3\r\nlib\r\n");
        let script_sha = client.last_of(&format!("SCRIPT LOAD return('{marker}')"));
        log_slow_script(&mut client, marker);

        let mut blocked = connect();
        let blocked_id = blocked.number("CLIENT ID").unwrap().to_string();
        blocked.send(&["BLPOP", "awaited", "0"]);
        let listed = format!("CLIENT LIST ID {blocked_id}");
        eventually("the client waits", || client.last_of(&listed).contains("flags=b"));
        let mut watcher = connect();
        assert_eq!(watcher.last_of("WATCH s l"), "+OK");
        let listeners = Listeners::new(connect, marker);
        let blocked_address = blocked.own_address();
        let mut neighbour = Self {
            marker,
            client,
            script_sha,
            blocked_id,
            blocked_address,
            blocked,
            watcher,
            listeners,
            first_state: Vec::new(),
        };
        neighbour.first_state = neighbour.state();
        neighbour
    }

    /// Returns the neighbour's keys, settings, functions and scripts, and whether its blocked
    /// client still waits.
    fn state(&mut self) -> Vec<String> {
        let keys = "DBSIZE,MGET s n,PTTL s,LRANGE l 0 -1,HGETALL h,HTTL h FIELDS 1 f,SMEMBERS set,\
                    ZRANGE z 0 -1 WITHSCORES,XRANGE x - +,XINFO GROUPS x,ZCARD geo,PFCOUNT hll,\
                    FT._LIST,FT.SEARCH all *";
        let requests = format!(
            "SELECT 1,{keys},SELECT 0,{keys},FCALL who 1 s,EVALSHA {} 0,\
             CONFIG GET maxmemory* notify* own-channels* databases,PUBSUB NUMSUB {}",
            self.script_sha, self.marker
        );
        let requests: Vec<_> = requests.split(',').map(str::to_owned).collect();
        let mut state = ask_all(&mut self.client, &requests);
        let listed = self.client.last_of(&format!("CLIENT LIST ID {}", self.blocked_id));
        state.push(listed.contains("flags=b").to_string());
        state
    }

    pub(super) fn assert_unchanged(&mut self, after: &str) {
        assert_eq!(self.state(), self.first_state, "{} after `{after}`", self.marker);
    }

    /// Writes and publishes the neighbour's marker, so that a leak would be visible.
    pub(super) fn make_noise(&mut self) {
        let marker = self.marker;
        let noise = format!("SET {marker} {marker},PUBLISH room {marker},SPUBLISH room {marker}");
        assert_eq!(self.client.last_of(&noise), ":1");
    }

    /// Asserts that the neighbour's connections have received nothing foreign, and are still
    /// subscribed, watching and blocked.
    pub(super) fn assert_undisturbed(&mut self) {
        let heard = self.listeners.heard(&mut self.client);
        let foreign = heard.into_iter().filter(|line| !line.contains(self.marker));
        assert_eq!(foreign.collect::<Vec<_>>(), [""; 0], "{} has heard this", self.marker);
        assert_eq!(self.watcher.last_of("MULTI,PING,EXEC"), "+PONG", "{}", self.marker);
        assert_eq!(self.client.last_of("RPUSH awaited own"), ":1");
        assert_eq!(self.blocked.gist(), "awaited own");
    }
}

/// Puts an entry that contains `2e6` and the marker into the slow log.
pub(super) fn log_slow_script(client: &mut Resp, marker: &str) {
    eventually("the slow log has the marker", || {
        client.ask(&["EVAL", "for i = 1, 2e6 do end", "0", marker]);
        client.last_of("SLOWLOG GET -1").contains("2e6")
    });
}
