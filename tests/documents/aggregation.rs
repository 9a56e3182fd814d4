//! Tests `FT.AGGREGATE` and its cursors in real servers (R195). The tests in `answers/` check the
//! results of aggregation pipelines.

use harness::applications::log_in;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::kvclient_succeeds;
use harness::{Server, Setup, eventually, eventually_some};

use super::{NO_SYNC, ask};

const BOOKS: &str = "FT.CREATE books PREFIX 1 book: SCHEMA kind TAG year NUMERIC,\
                     HSET book:1 kind novel year 1815,HSET book:2 kind novel year 1922,\
                     HSET book:3 kind poem year 1667";

const COUNT_KINDS: &str = "FT.AGGREGATE books * GROUPBY 1 @kind REDUCE COUNT 0 AS n SORTBY 1 @kind";

const OPEN_CURSOR: &str = "FT.AGGREGATE books * LOAD 1 __key WITHCURSOR COUNT 1";

/// Sends a request for a page of keys, and returns the keys and the next cursor id.
fn page(client: &mut Resp, request: &str) -> (Vec<String>, String) {
    let reply = client.last_of(request);
    assert!(reply.starts_with(':'), "{request}: {reply}");
    let (rows, id) = reply.rsplit_once(" :").unwrap();
    let keys = rows.split(' ').filter(|word| word.starts_with("book:"));
    (keys.map(str::to_owned).collect(), id.to_owned())
}

#[test]
fn an_aggregation_has_the_reply_of_redis_in_both_protocols() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    client.last_of(BOOKS);
    let request =
        "FT.AGGREGATE books @kind:{poem} GROUPBY 0 REDUCE TOLIST 1 year AS y APPLY NULL AS z";
    let row = "$1 y *1 $4 1667 $1 z";
    let array = format!("*2 :1 *4 {row} $-1");
    assert_eq!(ask(client, request), array);
    assert_eq!(ask(client, &format!("{request} WITHCURSOR")), format!("*2 {array} :0"));
    client.words("HELLO 3");
    let map = format!(
        "%5 +attributes *0 +format +STRING +results *1 %2 +extra_attributes %2 {row} _ +values *0 \
         +total_results :1 +warning *0"
    );
    assert_eq!(ask(client, request), map);
    assert_eq!(ask(client, &format!("{request} WITHCURSOR")), format!("*2 {map} :0"));
    client.words("CLIENT SETINFO LIB-NAME GlidePy");
    assert_eq!(ask(client, request), array);
}

#[test]
fn an_aggregation_sees_the_changes_of_its_transaction_or_script_and_gets_no_cursor_there() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    client.last_of(BOOKS);
    let replies = client.last_of(&format!("MULTI,HSET book:1 kind poem,{COUNT_KINDS},EXEC"));
    assert_eq!(replies, ":0 :2 kind novel n 1 kind poem n 2");
    let script = "redis.call('DEL', 'book:2') \
                  return redis.call('FT.AGGREGATE', 'books', '*', 'GROUPBY', 0, 'REDUCE', 'MAX', 1, 'year', 'AS', 'y')";
    client.send(&["EVAL", script, "0"]);
    assert_eq!(client.gist(), ":1 y 1815");
    let refusal = "-ERR WITHCURSOR is not supported in a transaction or a script";
    assert_eq!(client.last_of(&format!("MULTI,{OPEN_CURSOR},EXEC")), refusal);
}

#[test]
fn a_user_aggregates_only_what_it_may_read_and_cannot_use_another_users_cursor_r195() {
    let secrets = Secrets::new(&["shop read=book:2"]);
    let server = secrets.server("USERS");
    let client = &mut Resp::connect(server.address());
    client.last_of(&format!("AUTH root root-word,{BOOKS}"));
    let (_, id) = page(client, OPEN_CURSOR);
    let read = format!("FT.CURSOR READ books {id}");
    assert_eq!(client.last_of(&format!("AUTH shop shop-word,{COUNT_KINDS}")), ":1 kind novel n 1");
    assert_eq!(client.last_of(&read), "-Cursor not found");
    assert_eq!(client.last_of(&format!("FT.CURSOR DEL books {id}")), "-Cursor does not exist");

    // The cursor is not found through an index of the same name in another database either.
    let elsewhere = format!("AUTH root root-word,SELECT 1,{BOOKS},{read}");
    assert_eq!(client.last_of(&elsewhere), "-Cursor not found");
    assert_eq!(page(client, &format!("SELECT 0,{read}")).0, ["book:2"]);
}

/// Reads a cursor at each server in turn, while the documents are deleted.
fn read_each_row_once(clients: &mut [Resp]) {
    let keys: Vec<_> = (10..50).map(|number| format!("book:{number}")).collect();
    clients[0].last_of("FT.CREATE books PREFIX 1 book: SCHEMA kind TAG");
    keys.iter().for_each(|key| assert_eq!(clients[0].last_of(&format!("HSET {key} kind a")), ":1"));
    assert_eq!(clients[1].last_of(COUNT_KINDS), ":1 kind a n 40");

    let (mut found, mut id) = page(&mut clients[0], OPEN_CURSOR);
    assert_eq!(clients[1].last_of(&format!("DEL {}", keys.join(" "))), ":40");
    for turn in 1.. {
        let read = format!("FT.CURSOR READ books {id} COUNT 3");
        let (rows, next_id) = page(&mut clients[turn % 3], &read);
        assert_eq!(rows.len(), 3);
        found.extend(rows);
        // Repeating the read must fail. So a client that has lost a reply gets an error, and does
        // not silently skip a page.
        for client in &mut *clients {
            assert!(client.last_of(&read).starts_with("-Cursor not found"));
        }
        id = next_id;
        if id == "0" {
            break;
        }
    }
    assert_eq!(found, keys);
}

#[test]
fn a_cursor_gives_each_row_once_at_any_server_spread_and_pinned_r195() {
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let connect = || Vec::from_iter(cluster.servers.iter().map(|it| Resp::connect(it.address())));
    read_each_row_once(&mut connect());

    let added =
        kvclient_succeeds(&cluster.servers[0], &["app", "add", "shop", "--queue", "--json"]);
    assert_eq!(cluster.status().pinned.len(), 1);
    let added: serde_json::Value = serde_json::from_str(&added.stdout).unwrap();
    let password = added["password"].as_str().unwrap();
    let clients = cluster.servers.iter().map(|server| log_in(server.address(), password));
    read_each_row_once(&mut clients.collect::<Vec<_>>());
}

#[test]
fn a_row_larger_than_a_page_is_returned_both_locally_and_through_another_server_r195() {
    let cluster = Setup::steady(2).with_servers(&NO_SYNC).start();
    let clients = &mut [0, 1].map(|index| Resp::connect(cluster.servers[index].address()));
    let text = "t".repeat(900_000);
    clients[0].last_of(BOOKS);
    for key in ["book:1", "book:2", "book:3"] {
        assert_eq!(clients[0].ask(&["HSET", key, "text", &text]), b":1\r\n");
    }
    let open = "FT.AGGREGATE books * LOAD 8 __key text AS a text AS b text WITHCURSOR";
    let (mut found, mut id) = page(&mut clients[0], open);
    for client in clients {
        let (keys, next_id) = page(client, &format!("FT.CURSOR READ books {id}"));
        found.extend(keys);
        id = next_id;
    }
    assert_eq!((found.join(" "), &*id), ("book:1 book:2 book:3".to_owned(), "0"));
}

#[test]
fn a_cursor_ends_with_an_error_when_it_is_deleted_or_its_index_or_its_server_is_gone_r195() {
    let mut cluster = Setup::of(3).with_servers(&NO_SYNC).start();
    let [client, other] = &mut [0, 1].map(|index| Resp::connect(cluster.servers[index].address()));
    client.last_of(BOOKS);
    let assert_ended = |client: &mut Resp, id: &str| {
        let read = format!("FT.CURSOR READ books {id}");
        // Retry, because the index's definition may be unavailable until the stopped server's
        // failover.
        eventually("the cursor is not found", || {
            let reply = client.last_of(&read);
            assert!(reply.starts_with('-'), "{reply}");
            reply.starts_with("-Cursor not found")
        });
    };

    // Retry, because the other server waits only briefly for the cursor's server.
    let id = eventually_some("the other server deletes a cursor", || {
        let (_, id) = page(client, OPEN_CURSOR);
        (other.last_of(&format!("FT.CURSOR DEL books {id}")) == "+OK").then_some(id)
    });
    assert_ended(client, &id);

    let (_, id) = page(client, OPEN_CURSOR);
    client.last_of(&format!("FT.DROPINDEX books,{BOOKS}"));
    assert_ended(client, &id);

    let (_, id) = page(client, OPEN_CURSOR);
    cluster.servers[0].kill();
    assert_ended(other, &id);
}

#[test]
fn a_pipeline_that_multiplies_its_values_gets_an_error_and_harms_no_other_request() {
    let server = Server::start(&["--sync=never", "--max-memory=256MiB"]);
    let client = &mut Resp::connect(server.address());
    client.last_of(BOOKS);
    let mut request = vec!["FT.AGGREGATE", "books", "*", "LOAD", "1", "kind"];
    for _ in 0..40 {
        request.extend(["APPLY", "format('%s%s', @kind, @kind)", "AS", "kind"]);
    }
    client.send(&request);
    // Which of the two limits comes first depends on the machine's load.
    let reply = client.gist();
    assert!(reply.starts_with("-OOM") || reply.contains("takes too long"), "{reply}");
    assert_eq!(client.last_of(COUNT_KINDS), ":2 kind novel n 2 kind poem n 1");
}

/// Three documents whose distances from `NEAR` are 0, 1 and 16. Only the last two contain the word
/// `green`.
const TEAS: &str = "FT.CREATE teas PREFIX 1 tea: SCHEMA t TEXT g TAG \
                    my-v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2,\
                    HSET tea:1 t black g a my-v \0\0\0A,HSET tea:2 t green.and.mild g b my-v \0\0\x10A,\
                    HSET tea:3 t green g b my-v \0\0@A";

const NEAR: &str = "PARAMS 2 v \0\0\0A";

#[test]
fn a_hybrid_search_combines_ranks_or_scores_standalone_and_spread() {
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    for server in [&Server::start(&NO_SYNC), &cluster.servers[1]] {
        let client = &mut Resp::connect(server.address());
        client.last_of(TEAS);
        for (options, total, rows) in [
            // The scores are 1/3 + 1/1, then 1/1, and 1/2 + 1/2. Ties are ordered by key.
            (
                "COMBINE RRF 2 CONSTANT 0",
                3,
                "__score 1.33333333333 __key tea:3 __score 1 __key tea:1 __score 1 __key tea:2",
            ),
            (
                "COMBINE RRF 4 WINDOW 1 YIELD_SCORE_AS s LOAD 1 @t",
                2,
                "s 0.016393442623 t black s 0.016393442623 t green",
            ),
            (
                "KNN 2 K 2 YIELD_SCORE_AS near COMBINE LINEAR 4 ALPHA 0 BETA 2 LOAD 1 @__score",
                3,
                "near 1 __score 2 near 0.5 __score 1 __score 0",
            ),
            (
                "RANGE 2 RADIUS 1 FILTER @g:{a} GROUPBY 1 @g REDUCE COUNT 0 AS n SORTBY 1 @g",
                2,
                "g a n 1 g b n 2",
            ),
            ("FILTER @g:{b} LOAD 1 @__key SORTBY 1 @__key LIMIT 0 1", 2, "__key tea:2"),
        ] {
            let request = format!("FT.HYBRID teas SEARCH green VSIM @my-v $v {options} {NEAR}");
            let expected =
                format!("+total_results :{total} +results {rows} +warnings +execution_time ");
            for requests in [request.clone(), format!("MULTI,{request},EXEC")] {
                let reply = client.last_of(&requests);
                assert!(reply.starts_with(&expected), "{options}: {reply}");
            }
        }
        for (options, cause) in [
            ("@t $v", "`t` is no VECTOR field"),
            ("@my-v $w", "No such parameter `w`"),
            ("@my-v $v RANGE 0", "RANGE needs a RADIUS"),
            ("@my-v $v COMBINE FUNCTION 0", "COMBINE FUNCTION is not supported"),
            ("@my-v $v WITHCURSOR", "WITHCURSOR in FT.HYBRID is not supported"),
            ("@my-v $v EXPLAINSCORE", "EXPLAINSCORE is not supported"),
        ] {
            let reply =
                client.last_of(&format!("FT.HYBRID teas SEARCH green VSIM {options} {NEAR}"));
            assert!(reply.starts_with("-ERR") && reply.contains(cause), "{options}: {reply}");
        }
    }
}
