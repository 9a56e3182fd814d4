//! Sends every kind of *thing* (a key type, an index, a setting, …) through each command and each
//! kind of source and target. Either the thing arrives, or the command exits with code 1 and its
//! output names the thing (R113, R153).
//!
//! To add a kind of thing, add a row to the table in [`things`]. A test fails if a command category
//! or a value of `--without` has no row. To add a command or a source, add a row to [`ROUTES`].

mod places;
mod routes;
mod things;
mod trip;

use std::collections::BTreeSet;

use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::run;

use self::places::{Origin, STORE, Store};
use self::routes::{ROUTES, Way};
use self::things::{APPLICATION, all_things};
use self::trip::Trip;
use super::{Redis, ask, kvclient, standalone};

/// The categories of commands that store nothing of their own.
const OTHER_CATEGORIES: &str =
    "read write pubsub admin fast slow blocking dangerous connection transaction";

/// Runs each route whose `Way` satisfies `is_chosen`, each into a new store from `start_store`. A
/// Ringcask source is started in the same way.
fn take_routes(is_chosen: fn(Way) -> bool, start_store: fn() -> Store) {
    let routes: Vec<_> = ROUTES.into_iter().filter(|(_, way, _)| is_chosen(*way)).collect();
    for routes in routes.chunk_by(|one, next| one.0 == next.0) {
        let Some(origin) = Origin::start(routes[0].0, start_store) else { continue };
        for (source, way, refused) in routes {
            println!("from {source:?} by {way:?}");
            Trip::new(&origin, start_store().server()).take(*way, *refused);
        }
    }
}

#[test]
#[ignore = "heavy: eighteen moves"]
fn each_thing_arrives_or_is_named_in_a_refusal_r113() {
    take_routes(Way::is_live, Store::standalone);
}

#[test]
#[ignore = "heavy: eighteen moves into clusters"]
fn each_thing_arrives_in_a_cluster_or_is_named_in_a_refusal_r113() {
    take_routes(Way::is_live, Store::cluster);
}

#[test]
#[ignore = "heavy: every format, and every kind of backup"]
fn each_thing_passes_through_files_or_is_named_in_a_refusal_r153() {
    take_routes(|way| !way.is_live(), Store::standalone);
}

#[test]
#[ignore = "heavy: a new cluster for every format, and for every kind of backup"]
fn each_thing_passes_through_files_between_clusters_or_is_named_in_a_refusal_r153() {
    take_routes(|way| !way.is_live(), Store::cluster);
}

#[test]
fn the_table_has_each_category_of_commands_and_each_value_of_without() {
    let server = standalone();
    let categories = ask(server.address(), "ACL CAT");
    let known = all_things().map(|thing| thing.category).chain(OTHER_CATEGORIES.split(' '));
    let known: BTreeSet<&str> = known.filter(|name| !name.is_empty()).collect();
    assert_eq!(categories.split(' ').collect::<BTreeSet<_>>(), known);

    let mut values = BTreeSet::new();
    for words in ["import redis://a", "compare redis://a", "export a"] {
        let refusal = run(kvclient(server.address(), words).arg("--without=none")).stderr;
        let (_, listed) = refusal.split_once("[possible values: ").expect(&refusal);
        values.extend(listed.split(']').next().unwrap().split(", ").map(str::to_owned));
    }
    let mut omissions = vec![APPLICATION];
    all_things().for_each(|thing| omissions.extend(thing.omissions()));
    // `snapshot` has no row in the table of things, but one route passes it to `--without`.
    let known = omissions.into_iter().map(|(part, _)| part).chain(["snapshot"]);
    assert_eq!(values, known.map(str::to_owned).collect());
}

#[test]
fn an_application_keeps_its_own_event_setting_and_a_changed_setting_is_checked_at_finish() {
    let Some(mut redis) = Redis::start("--notify-keyspace-events Ex") else { return };
    let server = standalone();
    let target = server.address();
    let shop = &mut log_in(target, &add(&mut Resp::connect(target), "shop", STORE));
    shop.words("CONFIG SET notify-keyspace-events Kl");
    redis.kvclient(target, "import --app shop").ends(0, "the application shop has notify");
    assert_eq!(shop.last_of("CONFIG GET notify-keyspace-events"), "notify-keyspace-events lxKE");

    ask(target, "CONFIG SET notify-keyspace-events Ex");
    let _follower = redis.follow(target);
    redis.write("CONFIG SET notify-keyspace-events Egx");
    redis.kvclient(target, "import --finish").ends(1, "CONFIG SET notify-keyspace-events xEg");
    ask(target, "CONFIG SET notify-keyspace-events xEg");
    redis.finish(target);

    redis.write("CONFIG SET notify-keyspace-events KEgx, ACL SETUSER default -config");
    redis.kvclient(target, "compare").ends(0, "does not tell its notify-keyspace-events");
}
