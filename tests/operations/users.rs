//! Tests users and their permissions in the line protocol, for Redis clients and at the ECS. Also
//! tests changes to the users file, and the warning when there are no users.

use crate::redis::replies::start_redis;
use client::{Client, Config, Credentials, Outcome};
use harness::binaries::{LAST_RELEASE, released};
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::secrets::{Secrets, until_logged};
use harness::{Cluster, Launch, Line, Server, Setup, eventually, has_command, run, run_fed, skip};
use resp::{Reply, read_reply};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;

/// A user who may read and write keys under `own:`, only read `ro:`, and only write `wo:`.
const SHOP: &str = "shop read=own: write=own: read=ro: write=wo:";

/// Starts two servers and an ECS that have these users.
fn cluster(secrets: &Secrets) -> Cluster {
    let setup = Setup::steady(2).with_ecs(&["--replicas", "2"]);
    setup.with_all(secrets.flags("USERS SECRET")).with_clients(config("root")).start()
}

fn config(user: &str) -> Config {
    Config {
        credentials: Some(Credentials::new(user, format!("{user}-word"))),
        ..Config::default()
    }
}

fn client(server: &Server, user: &str) -> Client {
    Client::new(vec![server.address().to_string()], config(user))
}

/// Runs a script whose lines have the form `request => expected part of the reply`.
fn converse(mut ask: impl FnMut(&str) -> String, script: &str) {
    for (request, part) in script.lines().map(|line| line.trim().split_once(" => ").unwrap()) {
        let reply = ask(request);
        assert!(reply.contains(part), "{request}: {reply}");
    }
}

#[test]
fn each_line_protocol_request_needs_a_login_and_its_permission() {
    let secrets = Secrets::new(&[SHOP]);
    let server = secrets.server("USERS");
    let mut line = server.connect();
    let requests = "get k,read k,put k v,delete k,with ttl=9 put k v,scan - 1,info,keyrange,keyrange_read,ecs,forget 1,backup x";
    requests.split(',').for_each(|one| assert_eq!(line.ask(one), "error authentication required"));
    let script = "ping => pong
        auth shop => error usage
        auth shop root-word => error wrong user name or password
        auth root-word root => error wrong user name or password
        auth @cluster  => error wrong user name or password
        get own:1 => error authentication required
        AUTH shop shop-word => auth_success
        put own:1 v => put_success
        get own:1 => get_success own:1 v
        put own v => put_error own permission denied: this needs the right `write`
        with ttl=9 put ro:1 v => put_error ro:1 permission denied
        delete ro:1 => delete_error ro:1 permission denied
        get ro:1 => not found
        put wo:1 v => put_success
        get wo:1 => get_error wo:1 permission denied: this needs the right `read`
        read wo:1 => read_error wo:1 permission denied
        auth root wrong => error wrong
        backup x => error permission denied: this needs the right `admin`";
    converse(|request| line.ask(request), script);
    line.send("get ro:1\nget wo:1\nget ro:2\nping\n");
    for begin in ["get_error ro:1 not", "get_error wo:1 permission", "get_error ro:2 not", "pong"] {
        assert!(line.line().starts_with(begin), "a refusal keeps its place among reads: {begin}");
    }
    assert!(server.log().contains("refused a login as shop") && !server.log().contains("-word"));
    let refused = client(&server, "nobody").put(b"k", b"v");
    assert!(matches!(&refused, Outcome::Refused(why) if why.to_string().contains("wrong user")));
}

#[test]
fn only_a_logged_in_client_may_send_large_requests() {
    let secrets = Secrets::new(&[]);
    let server = secrets.server("USERS");
    let put = |len: usize| format!("put k {}\nping\n", "v".repeat(len - 7));
    for (len, next) in [(16 << 10, Some(b"pong\r\n".to_vec())), ((16 << 10) + 1, None)] {
        let mut line = server.connect();
        line.send(put(len));
        assert_eq!((line.line().as_str(), line.next()), ("error authentication required", next));
    }
    let mut line = server.connect();
    line.send(format!("auth root root-word\n{}", put(1 << 20)));
    assert_eq!([line.line(), line.line()], ["auth_success", "put_success k"]);
    let mut redis = Resp::connect(server.address());
    redis.send_bytes(format!("*2\r\n$3\r\nGET\r\n$99999\r\n{}", put(20_000)).as_bytes());
    assert!(redis.reply().starts_with(b"-NOAUTH"));
}

#[test]
fn other_dialects_take_logins_and_show_no_value_to_a_writer() {
    let secrets = Secrets::new(&[SHOP]);
    for dialect in ["toronto", "tum"] {
        let server = secrets.server(&format!("USERS TLS --dialect {dialect}"));
        let config = Config { tls: secrets.config().tls, ..config("shop") };
        let mut shop = Client::new(vec![server.address().to_string()], config.clone());
        assert!(shop.put(b"wo:1", b"v").is_done() && shop.get(b"wo:1").is_err());
        assert_eq!(shop.delete(b"wo:1").is_done(), dialect == "tum");
        let config = Config { credentials: None, ..config };
        Client::new(vec![server.address().to_string()], config).connect().unwrap();
    }
}

#[test]
fn a_scan_finds_all_keys_of_its_user_and_shows_no_others_even_in_cursors() {
    let secrets = Secrets::new(&[SHOP]);
    let server = secrets.server("USERS");
    let key = |n| if n % 100 == 0 { format!("own:{n}") } else { format!("zz{n}") };
    let entries: Vec<_> = (0..1000).map(|n| (key(n), vec![b'v'; 4000])).collect();
    assert!(client(&server, "root").mput(&entries).iter().all(Outcome::is_done));
    let keys: Vec<_> = client(&server, "shop").entries().map(|entry| entry.unwrap().0).collect();
    assert!(keys.len() == 10 && keys.iter().all(|key| key.starts_with(b"own:")));
    let mut line = server.connect();
    line.send("auth shop shop-word\nscan - 1000\n");
    let last = std::iter::repeat_with(|| line.line()).find(|one| one.starts_with("scan_success"));
    assert!(last.is_some_and(|last| !last.contains("7a7a") && !last.contains("end")));
}

#[test]
fn redis_clients_reach_no_other_keys_by_scripts_transactions_or_lists() {
    let secrets = Secrets::new(&[SHOP]);
    let (alone, cluster) = (secrets.server("USERS"), cluster(&secrets));
    for server in cluster.running().chain([&alone]) {
        let mut redis = Resp::connect(server.address());
        let script = "AUTH root root-word => OK
            FLUSHALL => OK
            SET wo:1 hidden => OK
            AUTH shop shop-word => OK
            KEYS * => *0
            SCAN 0 => *0
            RANDOMKEY => $-1
            FLUSHALL => NOPERM
            SCRIPT FLUSH => NOPERM
            SLOWLOG GET => NOPERM
            CLIENT KILL ID 1 => NOPERM
            CLIENT INFO => user=shop
            EVAL return(redis.call('incr',KEYS[1])) 1 own:1 => :1
            EVAL return(redis.call('get',KEYS[1])) 1 wo:1 => NOPERM
            EVAL return(redis.pcall('get','wo:1')==ARGV[1]) 1 own:1 hidden => $-1
            EVAL redis.pcall('set','ro:1',1) 1 own:1 => $-1
            EVAL return(redis.call('incr','own:2')+redis.call('incr','own:3')) 1 own:1 => :2
            EVAL return(redis.call('get','wo:1')) 1 own:2 => NOPERM
            EVAL return(redis.call('get','wo:1')) 1 own:3 => NOPERM
            MULTI => OK
            GET ro:1 => QUEUED
            EVAL redis.call('set','ro:1',1) 0 => QUEUED
            EXEC => NOPERM
            MULTI => OK
            EVAL return(7) 0 => QUEUED
            EXEC => :7
            EVAL rawset(redis,'call',7);rawset(_G,'type',7);table.insert(math,7) 1 own:1 => $-1
            EVAL return(type(redis.call)..#math) 1 own:1 => function0
            EVAL return(select(2,loadstring(string.char(27)..'Lua'))) 0 => compiled code cannot
            EVAL_RO return(redis.call('exists',KEYS[1])) 1 ro:1 => :0";
        converse(|request| redis.words(request), script);
    }
}

#[test]
fn collections_and_databases_give_no_access_to_other_keys() {
    let secrets = Secrets::new(&[SHOP]);
    let (alone, cluster) = (secrets.server("USERS"), cluster(&secrets));
    for server in cluster.running().chain([&alone]) {
        let mut redis = Resp::connect(server.address());
        let script = "AUTH root root-word => OK
            FLUSHALL => OK
            SELECT 1 => OK
            MSET wo:{t}1 hidden ro:{t}1 shown => OK
            SADD ro:set 1 => :1
            AUTH shop shop-word => OK
            RPUSH wo:list hidden => :1
            RPOP wo:list => NOPERM
            BLMPOP 1 2 own:none wo:list LEFT => NOPERM
            LMOVE wo:list own:list LEFT LEFT => NOPERM
            ZUNIONSTORE own:z 1 ro:set => :1
            ZUNIONSTORE own:z 2 ro:set wo:set => NOPERM
            SUNIONSTORE ro:set own:none => NOPERM
            XREAD STREAMS wo:stream 0 => NOPERM
            RPUSH own:{t}l 1 => :1
            SORT own:{t}l GET ro:{t}* => shown
            SORT own:{t}l GET wo:{t}* => NOPERM
            SORT own:{t}l GET wo:{t}* STORE wo:{t}1 => NOPERM
            SORT own:{t}l STORE ro:{t}1 => NOPERM
            MOVE ro:set 2 => NOPERM
            EVAL return(redis.call('get','wo:{t}1')) 1 own:{t}l => NOPERM
            EVAL return(#redis.call('keys','wo:*')) 0 => :0
            EVAL return(#redis.call('scan',0,'match','wo:*','count',99)[2]) 0 => :0
            EVAL return(redis.call('scan',0,'count',99,'type','set')) 0 => ro:set
            EVAL return(redis.call('pubsub','numsub','wo:1')) 0 => NOPERM
            MULTI => OK
            SET wo:new 1 => QUEUED
            KEYS wo:* => QUEUED
            EXEC => *0
            SELECT 0 => OK
            EVAL redis.call('select',1);return(redis.call('rpop','wo:list')) 1 own:1 => NOPERM";
        converse(|request| redis.words(request), script);
    }
}

#[test]
fn denied_commands_are_refused_in_scripts_transactions_and_lines() {
    let secrets = Secrets::new(&[
        "app read write admin deny=FLUSHALL,del,keys deny=config,xgroup|destroy,snapshot,backup",
    ]);
    let standalone = secrets.server("USERS");
    let cluster = cluster(&secrets);
    for server in cluster.running().chain([&standalone]) {
        let mut redis = Resp::connect(server.address());
        let script = "AUTH app app-word => OK
            FLUSHDB => OK
            SET k kept => OK
            FLUSHALL => -NOPERM this user has no permissions to run the 'flushall' command
            DEL k => NOPERM
            DEL k other => NOPERM
            CONFIG GET port => NOPERM
            XGROUP CREATE s g $ MKSTREAM => OK
            XGROUP DESTROY s g => NOPERM
            EVAL return(redis.call('xgroup','destroy','s','g')) 1 s => NOPERM
            EVAL return(redis.call('DEL','k')) 1 k => NOPERM
            EVAL return(redis.pcall('del','k')) 0 => NOPERM
            EVAL return(redis.call('keys','*')) 0 => NOPERM
            MULTI => OK
            DEL k => NOPERM
            EXEC => EXECABORT
            MULTI => OK
            EVAL return(redis.call('del','k')) 1 k => QUEUED
            EXEC => NOPERM
            EVAL return(redis.call('get','k')) 1 k => kept";
        converse(|request| redis.words(request), script);
        let mut line = server.connect();
        let script = "auth app app-word => auth_success
            delete k => delete_error k permission denied: this user may not use `del`
            snapshot k => permission denied
            backup x => permission denied";
        converse(|request| line.ask(request), script);
        let mut app = client(server, "app");
        assert!(matches!(app.delete(b"k"), Outcome::Refused(_)));
        assert!(matches!(app.transaction().delete(b"k").commit(), Outcome::Refused(_)));
        assert!(app.transaction().put(b"k", b"v").commit().is_done());
    }
}

#[test]
fn a_user_who_is_limited_to_databases_reaches_no_other() {
    let secrets = Secrets::new(&["app read write db=1,3-4"]);
    let standalone = secrets.server("USERS");
    let cluster = cluster(&secrets);
    for server in cluster.running().chain([&standalone]) {
        let mut redis = Resp::connect(server.address());
        let script = "AUTH root root-word => OK
            FLUSHALL => OK
            SET k hidden => OK
            AUTH app app-word => OK
            PING => PONG
            GET k => -NOPERM this user has no permissions to access database 0
            XREAD BLOCK 0 STREAMS k $ => NOPERM
            SCAN 0 => NOPERM
            DBSIZE => NOPERM
            EVAL return(redis.call('dbsize')) 0 => NOPERM
            EVAL return(redis.call('scan',0)) 0 => NOPERM
            FLUSHDB => NOPERM
            EVAL return(redis.call('get','k')) 0 => NOPERM
            MULTI => OK
            SELECT 1 => QUEUED
            SET k own => QUEUED
            EXEC => *2
            SELECT 2 => NOPERM
            SELECT 16 => out of range
            FLUSHDB => no database until a SELECT succeeds
            SELECT 1 => OK
            FLUSHALL => NOPERM
            CLUSTER COUNTKEYSINSLOT 1 => -
            MOVE k 5 => NOPERM
            COPY k k DB 3 DB 0 REPLACE => NOPERM
            COPY k k DB 4 => :1
            EVAL return(redis.call('select',0)) 1 k => NOPERM
            EVAL redis.pcall('select',0);return(redis.call('get','k')) 1 k => own
            EVAL return(redis.call('move','k',2)) 1 k => NOPERM
            EVAL return(redis.call('publish','news',1)) 1 k => :0
            EVAL return(redis.call('move','k',3)) 1 k => :1
            MULTI => OK
            SELECT 0 => NOPERM
            DEL k => QUEUED
            EXEC => EXECABORT
            SELECT 1 => OK
            FLUSHDB => OK";
        converse(|request| redis.words(request), script);
        assert!(!redis.words("INFO keyspace").contains("db0"));
        for flush in ["FLUSHALL by user root", "FLUSHDB of database 1 by user app"] {
            let logged = format!("{}: {flush}", redis.own_address());
            eventually(&logged, || server.log().contains(&logged));
        }
        assert_eq!(server.log().matches(": FLUSH").count(), 2);
        let mut line = server.connect();
        assert_eq!(line.ask("auth app app-word"), "auth_success");
        for request in ["get k", "read k", "put k v", "delete k", "scan - 1", "snapshot k"] {
            assert!(line.ask(request).ends_with("may not use database 0"), "{request}");
        }
        let outcome = client(server, "app").transaction().delete(b"k").commit();
        assert!(matches!(outcome, Outcome::Refused(_)));
    }
}

#[test]
fn a_user_who_is_limited_to_databases_exports_these_and_no_others() {
    let secrets = Secrets::new(&["one read db=3", "gaps read db=0,2,15"]);
    let standalone = secrets.server("USERS");
    let cluster = cluster(&secrets);
    for server in [&standalone, &cluster.servers[0]] {
        let mut redis = Resp::connect(server.address());
        redis.words("AUTH root root-word");
        for number in [0, 1, 2, 3, 15] {
            redis
                .last_of(&format!("SELECT {number},SET text in-{number}.,RPUSH list in-{number}."));
        }
        for (user, databases) in [("one", &[3][..]), ("gaps", &[0, 2, 15])] {
            let words = "export - --format jsonl --without hidden";
            let line = format!("kvclient -s {} --user {user} {words}", server.address());
            let password = format!("{user}-word");
            let exported = run(secrets.command(&line).env("RINGCASK_PASSWORD", password));
            let lines = exported.succeeded().stdout;
            assert_eq!(lines.matches("in-").count(), 2 * databases.len(), "{lines}");
            for number in databases {
                assert_eq!(lines.matches(&format!("in-{number}.")).count(), 2, "{lines}");
            }
        }
    }
}

#[test]
#[ignore = "heavy: builds the released version"]
fn restrictions_hold_for_keys_whose_primary_is_not_upgraded_yet() {
    let Some(binaries) = released(LAST_RELEASE) else { return };
    let old_secrets = Secrets::new(&[]);
    let secrets = Secrets::new(&["app read write db=0", "keeper read write deny=del"]);
    let launch = |secrets: &Secrets| Launch::new(&[]).with_flags(secrets.flags("USERS"));
    let cluster = Setup::of(2)
        .with_ecs(&[&secrets.flags("USERS")[0], "--replicas", "2"])
        .with_all(secrets.flags("SECRET"))
        .with_clients(config("root"))
        .with_launch(0, launch(&old_secrets).of_version(&binaries))
        .with_launch(1, launch(&secrets))
        .start();
    let mut redis = Resp::connect(cluster.servers[1].address());
    let script = "AUTH app app-word => OK
        SET # kept => OK
        MOVE # 1 => NOPERM
        EVAL return(redis.call('move','#',1)) 1 # => NOPERM
        EVAL redis.call('select',1);return(redis.call('get','#')) 1 # => NOPERM
        AUTH keeper keeper-word => OK
        EVAL return(redis.call('del','#')) 1 # => NOPERM
        EVAL return(redis.call('get','#')) 1 # => kept";
    // Each server is the primary of some of these keys.
    for number in 0..20 {
        converse(|request| redis.words(request), &script.replace('#', &format!("key{number}")));
    }
}

#[test]
fn new_restrictions_hold_for_open_connections_queued_commands_and_blocked_clients() {
    let secrets = Secrets::new(&["bob read write"]);
    let server = secrets.server("USERS");
    let [mut selected, mut queued, mut elsewhere, mut blocked] =
        ["SELECT 1", "MULTI,INCR k", "MULTI,SELECT 1,GET k", "SELECT 1"].map(|requests| {
            let mut redis = Resp::connect(server.address());
            assert!(redis.last_of(&format!("AUTH bob bob-word,{requests}")).starts_with('+'));
            redis
        });
    blocked.send(&["BLPOP", "q", "0"]);
    let restrict = |text: String| text.replace("write\n", "write db=0 deny=incr\n");
    until_logged(&server, "reloaded the users", || secrets.edit_users(restrict));
    for reply in
        [selected.words("GET k"), queued.words("EXEC"), elsewhere.words("EXEC"), blocked.gist()]
    {
        assert!(reply.starts_with("-NOPERM"), "{reply}");
    }
}

#[test]
fn a_user_who_may_read_nothing_cannot_start_a_scan_of_the_keys() {
    let secrets = Secrets::new(&["blind write=wo:"]);
    let cluster = cluster(&secrets);
    let mut redis = Resp::connect(cluster.servers[0].address());
    let script = "AUTH blind blind-word => OK
        CLUSTER COUNTKEYSINSLOT 1 => NOPERM
        AUTH root root-word => OK
        CLUSTER COUNTKEYSINSLOT 1 => :0";
    converse(|request| redis.words(request), script);
}

#[test]
fn logins_and_refusals_match_redis() {
    if !has_command("redis-server") {
        return skip("the reference is Debian's package redis-server");
    }
    let secrets = Secrets::new(&[SHOP, "default read"]);
    let (server, (_redis, address, _folder)) = (secrets.server("USERS"), start_redis());
    let mut theirs = Resp::connect(address);
    theirs.words("ACL SETUSER shop on >shop-word ~own:* %R~ro:* %W~wo:* +@all -@admin");
    theirs.words("ACL SETUSER default >default-word");
    let mut ours = Resp::connect(server.address());
    let mut compare = |one: &str| assert_eq!(ours.words(one), theirs.words(one), "{one}");
    let first = "RESET,PING,GET k,GET,MULTI,HELLO 3,HELLO 3 AUTH shop x,AUTH x,AUTH a b,AUTH default-word,GET k,RESET,GET k,\
        AUTH shop shop-word,CONFIG GET x,CLIENT LIST,MULTI,GET k,EXEC";
    first.split(',').for_each(&mut compare);
    let commands = "GET K,SET K 1,SET K 1 GET,SETEX K 99 1,SETNX K 1,GETSET K 1,GETEX K,INCR K,GETRANGE K 0 1,EXPIRE K 99,PERSIST K,TTL K,\
        MGET own:2 K,MSET own:2 1 K 1,COPY K own:3,COPY own:2 K,RENAME K own:3,RENAME own:3 K,GETDEL K,DEL K,DEL own:2 K,EVAL return 1 K,EVAL_RO return 1 K";
    for key in ["own:1", "ro:1", "wo:1", "other"] {
        commands.replace(" K", &format!(" {key}")).split(',').for_each(&mut compare);
    }
    assert!(Resp::connect(server.address()).words("HELLO 3 AUTH shop shop-word").starts_with('%'));
}

#[test]
fn no_redis_command_works_without_a_login_and_no_key_command_without_a_permission() {
    let secrets = Secrets::new(&["guest"]);
    let server = secrets.server("USERS");
    let [mut stranger, mut guest] = [(); 2].map(|()| Resp::connect(server.address()));
    guest.words("AUTH guest guest-word");
    let table = guest.ask(&["COMMAND"]);
    let Ok(Some((Reply::Array(all), _))) = read_reply(&table) else { panic!("no table") };
    let (mut commands, mut open) = (all.iter().collect::<Vec<_>>(), Vec::new());
    while let Some(Reply::Array(fields)) = commands.pop() {
        let [
            Reply::Bulk(name),
            Reply::Integer(arity),
            _,
            Reply::Integer(key),
            ..,
            Reply::Array(inner),
        ] = &fields[..]
        else {
            panic!("{fields:?}")
        };
        commands.extend(inner);
        let mut words: Vec<_> = str::from_utf8(name).unwrap().split('|').collect();
        words.resize(usize::try_from(arity.abs()).unwrap(), "1");
        if inner.is_empty() && !stranger.words(&words.join(" ")).contains("NOAUTH") {
            open.push(words[0]);
            stranger = Resp::connect(server.address());
        }
        assert!(*key == 0 || guest.ask(&words).starts_with(b"-NOPERM"), "{words:?}");
    }
    assert_eq!(open, ["reset", "quit", "auth"]);
}

#[test]
fn every_user_may_look_at_the_cluster_and_only_admins_may_change_it() {
    let secrets = Secrets::new(&[SHOP]);
    let cluster = cluster(&secrets);
    let mut line = cluster.ecs.connect();
    let script = "status => authentication required
        rebalance => authentication required
        auth shop shop-word => auth_success
        status => status_success
        LEAVE x => needs the right `admin`
        recover => needs the right `admin`
        discard x lose_data => needs the right `admin`
        auth root root-word => auth_success
        rebalance => rebalance_";
    converse(|request| line.ask(request), script);
    assert_eq!(cluster.servers[0].ask("map"), "error authentication required");
    for program in ["ecs", &format!("kvserver -b {}", cluster.ecs.address())] {
        let ended = run(&mut secrets.command(&format!("{program} -p 0 --users users")));
        assert!(ended.stderr.contains("--users needs --secret-file"), "{ended:?}");
    }
}

#[test]
fn changes_to_the_users_file_apply_to_open_connections_and_a_mistake_changes_nothing() {
    let secrets = Secrets::new(&["bob read write"]);
    let server = secrets.server("USERS");
    let (mut line, mut redis) = (server.connect(), Resp::connect(server.address()));
    line.ask("auth bob bob-word");
    converse(|one| redis.words(one), "AUTH bob bob-word => OK\nMULTI => OK\nSET k v => QUEUED");
    let edit = |logged, from, to| {
        until_logged(&server, logged, || secrets.edit_users(|text| text.replace(from, to)))
    };
    edit("line 2: `wirte` is no right", "write\n", "wirte\n");
    assert_eq!(line.ask("put k v"), "put_success k");
    edit("reloaded the users", "wirte", "");
    converse(|one| line.ask(one), "put k v => denied\nget k => get_success");
    assert!(redis.words("EXEC").contains("NOPERM"));
    until_logged(&server, "reloaded the users", || secrets.set_user("bob"));
    converse(
        |one| line.ask(one),
        "get k => required\nauth bob bob-word => success\nget k => success",
    );
    edit("reloaded the users", "\nbob ", "\n# ");
    converse(|one| line.ask(one), "get k => required\nauth bob bob-word => wrong");
}

#[test]
fn passwd_keeps_comments_and_the_mode_and_changes_nothing_after_a_mistake() {
    let secrets = Secrets::new(&[]);
    let path = secrets.path("users");
    let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(), 0o600);
    fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
    secrets.edit_users(|text| format!("# all\n{} # boss", text.trim()));
    secrets.set_user("root read");
    let text = fs::read_to_string(&path).unwrap();
    assert!(
        text.starts_with("# all\nroot $argon2id$")
            && text.ends_with(" read # boss\n")
            && mode() == 0o640
    );
    for (words, password) in
        [("a:b", "x"), ("bob all", "x"), ("bob", ""), ("bob", &"x".repeat(1025))]
    {
        let mut passwd = secrets.command(&format!("kvclient passwd users {words}"));
        assert_eq!(run_fed(&mut passwd, password.as_bytes()).code(), 1);
    }
    assert_eq!(fs::read_to_string(&path).unwrap(), text);
}

#[test]
fn a_process_that_is_open_to_other_machines_is_reported_in_log_status_and_page() {
    let secrets = Secrets::new(&[]);
    let port = harness::cluster::free_port();
    let everywhere = |port| Launch::new(&["--insecure"]).at((Ipv4Addr::UNSPECIFIED, port).into());
    let ecs =
        everywhere(0).of("ecs").with_flags(secrets.flags("SECRET --slots 2 --page-port 0")).start();
    let at = SocketAddr::from((Ipv4Addr::LOCALHOST, ecs.address().port()));
    let flags = format!("SECRET -b {at} --advertise 127.0.0.1:{port}");
    let launch = everywhere(port).with_flags(secrets.flags(&flags));
    let mut server = launch.clone().start();
    let warning = format!("NO AUTHENTICATION: everyone who can reach the ECS at {}", ecs.address());
    let both = format!("{warning}, 127.0.0.1:{port} is let in");
    eventually("the status warns", || Line::connect(at).ask("status").contains(&both));
    assert!(get(site_of(&ecs, "browsers"), "/status.json").1.contains(&both));
    server.kill();
    server.start_again_as(launch.with_flags(secrets.flags("USERS")));
    eventually("the ECS has asked the server again", || {
        let info = Client::new(vec![format!("127.0.0.1:{port}")], config("root")).info().unwrap();
        info.contains(&("authentication".into(), "yes".into()))
            && Line::connect(at).ask("status").contains(&format!("{warning} is let in"))
    });
    assert!([&ecs, &server].iter().all(|one| one.log().matches("NO AUTHENTICATION").count() == 1));
    assert!(server.log().contains("unencrypted"));
}

#[test]
fn a_denied_rename_in_a_script_leaves_the_collections_pages_intact_r54() {
    let secrets = Secrets::new(&[SHOP]);
    let server = secrets.server("USERS");
    let mut redis = Resp::connect(server.address());
    let long = "e".repeat(2000);
    let script = format!(
        "AUTH shop shop-word => OK
        SELECT 1 => OK
        RPUSH own:{{t}}kept {long} {long} => :2
        EVAL return(redis.pcall('rename',KEYS[1],'ro:{{t}}')) 1 own:{{t}}kept => NOPERM"
    );
    converse(|request| redis.words(request), &script);
    let mut line = server.connect();
    assert_eq!(line.ask("auth root root-word"), "auth_success");
    // Once two more lists of that slot have been swept one after the other, the sweeper has made a
    // full round.
    let page_count = harness::figure(&line.ask("info"), "pages");
    for _ in 0..2 {
        assert_eq!(redis.number(&format!("RPUSH own:{{t}}gone {long} {long}")), Some(2));
        assert_eq!(redis.number("DEL own:{t}gone"), Some(1));
        eventually("it is swept", || harness::figure(&line.ask("info"), "pages") <= page_count);
    }
    assert!(redis.words("LINDEX own:{t}kept 1").contains(&long));
}
