//! Tests that a wrong clock never deletes or hides a restore point (R134, R136).

use harness::resp::Resp;
use harness::shim::Shim;
use harness::wait::eventually_some;
use harness::{Server, run};

use super::site::{FLAGS, FOLLOW, Site, execute, stop, text, time_ms_of, time_of};

const HOUR_S: i64 = 3600;

/// Sets the key `text`, and returns the file of a restore point that contains it. Does not depend
/// on any clock.
fn restore_point_with(site: &Site, server: &Server, value: &str) -> String {
    execute(server, &format!("SET text {value}"));
    let newest = site.files(".moment").pop().unwrap_or_default();
    let mut own = Resp::connect(server.address());
    eventually_some("two more moments are recorded", || {
        own.last_of("SELECT 15,SET tick 1");
        site.files(".moment").into_iter().filter(|file| *file > newest).nth(1)
    })
}

/// Returns the time one millisecond after a restore point, going by the name of its file.
fn right_after(file: &str) -> String {
    time_of(&format!("{}{}", &file[..28], time_ms_of(file) + 1))
}

#[test]
fn a_clock_that_is_wrong_for_two_seconds_neither_deletes_nor_hides_a_restore_point_r134() {
    let shim = Shim::new();
    let server = &shim.launch().with_flags(FLAGS.map(String::from)).start();
    let site = Site::new();
    let recorder = site.record(server, FOLLOW);
    let mut restore_points = vec![(restore_point_with(&site, server, "first"), "first")];
    // A recorder that cannot find its base reads a second one, which would allow the first to be
    // deleted.
    stop(recorder);
    let base = site.path("past").join(&site.files(".base")[0]);
    std::fs::rename(&base, site.path("hidden")).unwrap();
    let recorder = site.record(server, FOLLOW);
    restore_point_with(&site, server, "second");
    stop(recorder);
    std::fs::rename(site.path("hidden"), &base).unwrap();

    let recorder = site.record(server, FOLLOW);
    for (ahead_s, value) in [(192 * HOUR_S, "ahead"), (0, "right"), (-HOUR_S, "back"), (0, "last")]
    {
        shim.set_clock_ahead(ahead_s);
        restore_points.push((restore_point_with(&site, server, value), value));
    }
    stop(recorder);
    let target = &Server::start(&FLAGS);
    let restore = "restore --cluster past --replace --at";
    for (file, value) in restore_points {
        site.run(target, &format!("{restore} {}", time_of(&file)));
        assert_eq!(text(target, "GET text").unwrap(), value);
        let later = format!("{restore} {}", right_after(&file));
        if ["ahead", "back"].contains(&value) {
            site.fails(
                target,
                &later,
                1,
                &["clock has jumped", "Name the restore point exactly: --at"],
            );
        } else {
            site.run(target, &later);
            assert_eq!(text(target, "GET text").unwrap(), value);
        }
    }
    site.run(target, "verify past");
}

#[test]
fn a_restore_age_is_measured_by_the_targets_clock_r136() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    let recorder = site.record(server, FOLLOW);
    restore_point_with(&site, server, "now");
    stop(recorder);
    let shim = Shim::new();
    shim.set_clock_ahead(HOUR_S);
    for (age, code) in [("1h", 1), ("0s", 0)] {
        let words = format!("restore --cluster past --replace --at {age}");
        assert_eq!(run(site.command(server, &words).envs(shim.variables())).code(), code, "{age}");
    }
}
