//! Tests that operators see each search index, and which documents an application's searches miss
//! (R124, R165).

use harness::applications::{add, log_in};
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Setup, eventually};

use super::{PAGE, open_page, stats_of};

#[test]
fn each_index_is_named_with_its_documents_and_no_key_is_shown_r124() {
    let cluster = Setup::steady(3).with_ecs(&PAGE).with_servers(&["--sync=never"]).start();
    let server = &cluster.servers[0];
    let plain = &mut Resp::connect(server.address());
    let password = add(plain, "shop", r#"{"kind":"store"}"#);
    assert_eq!(plain.last_of("SELECT 3,FT.CREATE empty SCHEMA a TAG"), "+OK");
    let shop = &mut log_in(server.address(), &password);
    shop.last_of("FT.CREATE <b>books SCHEMA year NUMERIC,HSET private year soon");
    (0..20).for_each(|year| assert_eq!(shop.last_of(&format!("HSET k{year} year {year}")), ":1"));
    assert_eq!(shop.last_of("FT.SEARCH <b>books * LIMIT 0 0"), ":20");
    for request in
        ["FT.SEARCH <b>books * HIGHLIGHT", "FT.SEARCH <b>books * private", "FT.TAGVALS a b"]
    {
        assert!(shop.last_of(request).starts_with("-ERR"), "{request}");
    }

    let mut shown = String::new();
    eventually("all servers answer", || {
        shown = kvclient_succeeds(server, &["app", "show", "shop"]).stdout;
        let row = shown.lines().find(|line| line.contains("<b>books")).unwrap_or_default();
        row.split_whitespace().nth(2) == Some("20")
            && row.contains(" 1 ")
            && row.ends_with("year needs a number; FT.INFO names a key")
    });
    for error in ["FT.SEARCH (HIGHLIGHT is not supported)", "FT.TAGVALS"] {
        assert!(shown.contains(error), "{error}: {shown}");
    }
    assert!(!plain.words("APP STATS").to_lowercase().contains("private"));
    assert!(stats_of(server.address(), "shop").indexes[0].memory_bytes > 0);

    eventually("the status has the index", || {
        let applications = cluster.status().applications;
        let index = applications.first().and_then(|shop| shop.indexes.first());
        index.is_some_and(|index| (index.documents, index.left_out) == (20, 1))
    });
    let public = get(site_of(&cluster.ecs, "browsers"), "/status.json").1;
    assert!(!public.to_lowercase().contains("private"), "{public}");
    assert!(!public.contains("year"), "{public}");
    if let Some(mut browser) = open_page(&cluster) {
        let rows = "[...document.querySelectorAll('#indexes tr')]\
                    .map((row) => [...row.cells].slice(0, 4).map((it) => it.textContent)).join(';')";
        let expected = "<b>books,shop, database 0,20,1;empty,shared, database 3,0,0";
        eventually("the page has both indexes", || browser.value(rows) == expected);
    }
}
