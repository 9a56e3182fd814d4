//! Tests the replies of the `FT.*` commands, and which documents each user may see.

use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::kvclient_succeeds;
use harness::{Server, Setup, eventually};

const NO_SYNC: [&str; 1] = ["--sync=never"];

const BOOKS: &str = "FT.CREATE books PREFIX 1 book: SCHEMA title TEXT SORTABLE year NUMERIC,\
                     HSET book:1 title Emma year 1815,HSET book:2 title Ulysses year 1922,\
                     HSET book:3 title Odd year soon,HSET other title Emma";

#[test]
fn a_search_has_the_reply_of_redis_in_both_protocols() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    client.last_of(BOOKS);
    let hit = "$6 book:1 *4 $5 title $4 Emma $4 year $4 1815";
    let said = |client: &mut Resp, request| client.words(request).replace("\r\n", " ");
    assert_eq!(said(client, "FT.SEARCH books emma"), format!("*3 :1 {hit} "));
    let page = "FT.SEARCH books * SORTBY title DESC LIMIT 0 1 NOCONTENT WITHSCORES";
    assert_eq!(said(client, page), "*3 :2 $6 book:2 $1 1 ");
    client.words("HELLO 3");
    assert_eq!(
        said(client, "FT.SEARCH books @year<1900 WITHSCORES RETURN 1 year"),
        "%5 +attributes *0 +format +STRING +results *1 %4 +id $6 book:1 +score ,1 \
         +extra_attributes %1 $4 year $4 1815 +values *0 +total_results :1 +warning *0 "
    );
}

#[test]
fn glide_gets_arrays_where_other_clients_of_resp3_get_maps() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    client.last_of(BOOKS);
    let requests = ["FT.SEARCH books emma", "FT.INFO books"];
    let [arrays, _] = requests.map(|request| client.words(request));
    client.words("HELLO 3");
    for (library, kind) in [("redis-py", '%'), ("GlidePySync", '*'), ("GlideJS(app:1.0)", '*')] {
        assert_eq!(client.last_of(&format!("CLIENT SETINFO LIB-NAME {library}")), "+OK");
        for request in requests {
            assert!(client.words(request).starts_with(kind), "{library}: {request}");
        }
    }
    assert_eq!(client.words("FT.SEARCH books emma"), arrays);
}

#[test]
fn indexes_are_listed_described_and_dropped_with_or_without_their_documents_r174() {
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let [client, other] = &mut [0, 1].map(|index| Resp::connect(cluster.servers[index].address()));
    client.last_of(BOOKS);
    assert_eq!(other.last_of("FT._LIST"), "books");
    assert_eq!(other.last_of("FT.CREATE books SCHEMA a TAG"), "-Index already exists");
    let info = other.last_of("FT.INFO books");
    for part in [
        "key_type HASH prefixes book:",
        "num_docs :2",
        "hash_indexing_failures :1 indexing :0 percent_indexed 1",
        "year needs a number last indexing error key book:3",
        "identifier title attribute title type TEXT WEIGHT 1 SORTABLE",
    ] {
        assert!(info.contains(part), "{part}: {info}");
    }
    assert_eq!(other.last_of("SELECT 1,FT._LIST"), "");
    assert_eq!(other.last_of("FT.SEARCH books *"), "-ERR No such index books");
    assert_eq!(other.last_of("FT.CREATE own SCHEMA a TAG,FLUSHDB,FT._LIST"), "");

    assert_eq!(other.last_of("SELECT 0,FT.DROPINDEX books,DBSIZE"), ":4");
    assert_eq!(client.last_of("FT.INFO books"), "-ERR Unknown index name: index not found");
    assert_eq!(client.last_of("FT.DROPINDEX books"), "-Unknown Index name");
    assert_eq!(client.last_of("FT.CREATE books PREFIX 1 book: SCHEMA title TAG"), "+OK");
    assert_eq!(other.last_of("FT.SEARCH books @title:{odd} NOCONTENT"), ":1 book:3");
    let writes: Vec<_> = (0..2500).map(|number| format!("HSET book:x{number} a b")).collect();
    other.send_together(&writes);
    writes.iter().for_each(|_| assert_eq!(other.gist(), ":1"));
    assert_eq!(other.last_of("FT.DROPINDEX books DD,KEYS *"), "other");
}

#[test]
fn info_shows_the_options_that_libraries_compare_with_their_schema() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    let info = client.last_of(
        "FT.CREATE all SCHEMA t TEXT INDEXMISSING INDEXEMPTY SORTABLE p GEO \
         v VECTOR FLAT 6 TYPE BFLOAT16 DIM 2 DISTANCE_METRIC L2 INDEXMISSING,FT.INFO all",
    );
    for part in ["SORTABLE INDEXEMPTY INDEXMISSING", "type GEO", "BFLOAT16", "L2 INDEXMISSING"] {
        assert!(info.contains(part), "{part}: {info}");
    }
}

#[test]
fn options_that_the_last_release_lacks_wait_for_format_level_10_r48() {
    let cluster = Setup::steady(1).with_ecs(&["--replicas=1", "--max-format-level=9"]).start();
    let server = &cluster.servers[0];
    let client = &mut Resp::connect(server.address());
    client.last_of(BOOKS);
    assert_eq!(client.last_of("FT.SEARCH books emma NOCONTENT"), ":1 book:1");
    let create = "FT.CREATE places SCHEMA p GEO";
    let search = "FT.SEARCH books %emmy% NOCONTENT";
    assert!(client.last_of(create).starts_with("-ERR GEO needs format level 10"));
    assert!(client.last_of(search).starts_with("-ERR fuzzy matching with % needs format level 10"));
    assert_eq!(client.last_of("FT._LIST"), "books");
    // An aggregation works at this level, because it sends the primaries only a search, which the
    // previous release supports.
    let count = "FT.AGGREGATE books * GROUPBY 0 REDUCE COUNT 0 AS n";
    assert_eq!(client.last_of(count), ":1 n 2");
    let later = [
        "FT.AGGREGATE books * WITHCURSOR",
        "FT.AGGREGATE books %emmy%",
        "FT.SEARCH books @title:emma|odd",
        "FT.ALTER books SCHEMA ADD a TAG",
        "FT.ALIASADD shelf books",
        "FT.ALIASUPDATE shelf books",
    ];
    for request in later.iter().chain(&["FT.CURSOR READ books 1", "FT.CURSOR DEL books 1"]) {
        assert!(client.last_of(request).contains("needs format level 10"), "{request}");
    }

    kvclient_succeeds(server, &["cluster", "raise-level"]);
    eventually("the server has the new level", || client.last_of(search) == ":1 book:1");
    assert_eq!(client.last_of(create), "+OK");
    for request in later {
        assert!(!client.last_of(request).starts_with('-'), "{request}");
    }
}

#[test]
fn a_script_sees_its_own_changes_and_a_wrong_search_fails_only_itself() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    client.last_of(BOOKS);
    let script = "redis.call('HSET', 'book:9', 'year', 1) redis.call('DEL', 'book:1') \
                  return redis.call('FT.SEARCH', 'books', '@year:[0 1900]', 'NOCONTENT')";
    client.send(&["EVAL", script, "0"]);
    assert_eq!(client.gist(), ":1 book:9");
    let replies = client.last_of("MULTI,FT.SEARCH books (,SET k v,FT._LIST,EXEC");
    assert_eq!(replies, "-ERR Syntax error at offset 1: the query ends too early +OK books");
    let refusal = "-ERR ft.create is not supported in a transaction";
    assert_eq!(client.last_of("MULTI,FT.CREATE new SCHEMA a TAG"), refusal);
}

#[test]
fn a_user_finds_and_counts_only_the_keys_that_it_may_read_r176() {
    let secrets = Secrets::new(&["shop read=book:2 write=book:2"]);
    let server = secrets.server("USERS");
    let client = &mut Resp::connect(server.address());
    client.last_of(&format!("AUTH root root-word,{BOOKS},AUTH shop shop-word"));
    assert_eq!(client.last_of("FT.SEARCH books * NOCONTENT LIMIT 0 1"), ":1 book:2");
    assert_eq!(client.last_of("MULTI,FT.SEARCH books emma,EXEC"), ":0");
    let info = client.last_of("FT.INFO books");
    assert!(info.contains("num_docs :1") && !info.contains("book:3"), "{info}");
    for request in [
        "FT.DROPINDEX books",
        "FT.CREATE own PREFIX 1 book:2 SCHEMA a TAG",
        "FT.ALTER books SCHEMA ADD a TAG",
        "FT.ALIASADD shelf books",
        "FT.ALIASUPDATE shelf books",
        "FT.ALIASDEL shelf",
    ] {
        assert!(client.last_of(request).starts_with("-NOPERM"), "{request}");
    }
}

#[test]
fn dropping_an_index_also_deletes_documents_that_its_user_may_only_write() {
    let secrets = Secrets::new(&["shop write"]);
    let server = secrets.server("USERS");
    let client = &mut Resp::connect(server.address());
    client.last_of(&format!("AUTH root root-word,{BOOKS},AUTH shop shop-word"));
    assert_eq!(client.last_of("FT.DROPINDEX books DD"), "+OK");
    assert_eq!(client.last_of("AUTH root root-word,EXISTS book:1 book:2"), ":0");
}

#[test]
fn dropping_an_index_spares_the_strings_that_replace_its_documents_meanwhile() {
    let cluster = harness::Setup::steady(2).with_servers(&NO_SYNC).start();
    let [client, other] = &mut [0, 1].map(|it| Resp::connect(cluster.servers[it].address()));
    client.last_of("FT.CREATE all SCHEMA a TAG");
    let writes: Vec<_> = (0..2000).map(|number| format!("HSET k{number} a b")).collect();
    client.send_together(&writes);
    writes.iter().for_each(|_| assert_eq!(client.gist(), ":1"));
    client.send(&["FT.DROPINDEX", "all", "DD"]);
    // The documents are deleted in key order, so these keys are among the last.
    let keys: Vec<_> = (900..1000).map(|number| format!("k{number}")).collect();
    keys.iter().for_each(|key| assert_eq!(other.last_of(&format!("SET {key} text")), "+OK"));
    assert_eq!(client.gist(), "+OK");
    assert_eq!(client.last_of(&format!("EXISTS {}", keys.join(" "))), ":100");
    assert_eq!(client.last_of("DBSIZE"), ":100");
}

#[test]
fn libraries_find_the_module_as_in_redis() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    assert!(client.last_of("MODULE LIST").contains("name search ver :80000"));
    assert!(client.last_of("INFO modules").contains("module:name=search,ver=80000,"));
    assert!(client.last_of("COMMAND INFO ft.search").starts_with("ft.search :-3 +readonly"));
}
