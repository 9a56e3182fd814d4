//! Transfers the things of a source along one route, and checks that each one arrives or is named
//! in a refusal.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;

use harness::binaries::binary;
use harness::wait::DEADLINE;
use harness::{Ended, Server, has_command, run, skip};

use super::places::{Keyspace, Origin};
use super::routes::{Refused, Way};
use super::things::{APPLICATION, EVENTS, Omission, Thing};
use crate::operations::history::site::{FOLLOW, Site, password_in, stop};
use crate::operations::migrations::{Running, kvclient};

/// The refusals that a user has received so far, and the value of `--without` that the last one
/// suggested.
#[derive(Debug, Default)]
struct Refusals {
    text: String,
    parts: String,
}

impl Refusals {
    /// Adds a refusal, which must suggest omitting more than the previous one.
    fn add(&mut self, refusal: &str) {
        let (_, advice) = refusal.split_once("add --without ").expect(refusal);
        let parts = advice.lines().next().unwrap();
        assert!(set_of(parts).len() > set_of(&self.parts).len(), "{refusal}");
        self.text += refusal;
        self.parts = parts.to_owned();
    }

    /// Returns the `--without` option that was suggested, if any.
    fn option(&self) -> Option<String> {
        (!self.parts.is_empty()).then(|| format!("--without={}", self.parts))
    }

    /// Returns whether a refusal has described the omission, and the user's `--without` now
    /// includes it.
    fn has_named(&self, (part, text): Omission) -> bool {
        set_of(&self.parts).contains(part) && self.text.contains(text)
    }
}

fn set_of(parts: &str) -> BTreeSet<&str> {
    parts.split(',').filter(|part| !part.is_empty()).collect()
}

/// A source with things, an empty store, and an operator's folder.
pub(super) struct Trip<'a> {
    origin: &'a Origin,
    target: &'a Server,
    site: Site,
}

impl<'a> Trip<'a> {
    pub(super) fn new(origin: &'a Origin, target: &'a Server) -> Self {
        Self { origin, target, site: Site::new() }
    }

    /// Transfers the things into the shared databases, and then into the application `shop`.
    pub(super) fn take(&self, way: Way, refused: Refused) {
        match way {
            Way::Scan | Way::Replica | Way::Events => self.import_live(way, refused),
            Way::Export(export, import) => self.export_and_import(export, import, refused),
            Way::Backup(save, restore) => {
                if save.contains("--remote") && !["rclone", "age"].into_iter().all(has_command) {
                    return skip("a remote needs rclone and age");
                }
                self.at_source(save, "").succeeded();
                self.restore(restore);
            }
            Way::Base | Way::Increments => {
                self.record(way);
                self.restore("kvclient restore past");
            }
            Way::Denied(line) => {
                let ended = self.at_source(line, "");
                let is_denied = ended.stderr.contains("this needs the right `read`");
                assert!(ended.code() == 1 && is_denied, "{ended:?}");
            }
        }
    }

    /// Adds the application `shop`. Returns both targets, with the options that choose them.
    fn targets(&self) -> [(Keyspace, Option<&'static str>); 2] {
        let address = self.target.address();
        let password = self.site.add(self.target, "shop --store --databases 2");
        [
            (Keyspace::plain(address), None),
            (Keyspace::behind(address, &password), Some("--app=shop")),
        ]
    }

    fn import_live(&self, way: Way, refused: Refused) {
        let mut things = self.origin.things.clone();
        if things.iter().any(|thing| thing.name == EVENTS) {
            let classes = if way == Way::Events { "EA" } else { "Ex" };
            for node in &self.origin.nodes {
                assert_eq!(
                    node.connect().last_of(&format!("CONFIG SET {EVENTS} {classes}")),
                    "+OK"
                );
            }
        }
        // A migration by events needs this setting itself, so the setting does not count as one of
        // the source's things.
        things.retain(|thing| way != Way::Events || thing.name != EVENTS);
        let import = match way {
            Way::Replica => "import --follow",
            Way::Events => "import --follow --by-events",
            _ => "import",
        };

        for ((target, option), parts) in self.targets().into_iter().zip(refused) {
            let mut refusals = Refusals::default();
            if !parts.is_empty() {
                let mut command = self.live_command(import, option, &refusals);
                refusals.add(&Running::start(&mut command).failure());
            }
            assert_is_empty(&target, &things);
            let command = |words| self.live_command(words, option, &refusals);
            let running = Running::start(&mut command(import));
            if way == Way::Scan {
                running.ends(0, "stored");
            } else {
                let _follower = running.says("caught up");
                Running::start(&mut command("import --finish")).ends(0, "finished");
            }
            let arrived = check(&target, &things, &refusals, parts);
            assert_eq!(refusals.has_named(APPLICATION), self.origin.password.is_some());
            let setting = target.connect().last_of(&format!("CONFIG GET {EVENTS}"));
            assert!(!setting.contains('A'), "{setting}");
            assert_misses_each(&target, &arrived, || run(&mut command("compare")));
        }
    }

    /// Returns a `kvclient` command for the target, with the source's address as its last argument.
    fn live_command(&self, words: &str, option: Option<&str>, refusals: &Refusals) -> Command {
        let login = self.origin.user().map(|(name, password)| format!("{name}:{password}@"));
        let mut command = kvclient(self.target.address(), words);
        command.args(option).args(refusals.option());
        command.arg(format!("redis://{}{}", login.unwrap_or_default(), self.origin.address()));
        command
    }

    fn export_and_import(&self, export: &str, import: &str, refused: Refused) {
        for ((target, option), parts) in self.targets().into_iter().zip(refused) {
            let source_option = if option.is_some() { "--app=mail" } else { "" };
            // An export discovers some omissions only while it reads, so it may refuse twice.
            let mut refusals = Refusals::default();
            loop {
                let options = format!("{source_option} {}", refusals.option().unwrap_or_default());
                let ended = self.at_source(export, &options);
                if ended.code() == 0 {
                    break;
                }
                assert_eq!(ended.code(), 1, "{ended:?}");
                refusals.add(&ended.stderr);
            }
            assert_is_empty(&target, &self.origin.things);
            self.at_target(import, option.unwrap_or_default()).succeeded();
            check(&target, &self.origin.things, &refusals, parts);
            let leaves_application = option.is_none() && self.origin.password.is_some();
            assert_eq!(refusals.has_named(APPLICATION), leaves_application, "{refusals:?}");
        }
    }

    /// Records the history `past`, and verifies it.
    fn record(&self, way: Way) {
        let server = self.origin.store.as_ref().expect("the source is a Ringcask").server();
        if way == Way::Increments {
            self.origin.empty();
        }
        let recorder = self.site.record(server, FOLLOW);
        self.site.restore_point(server);
        if way == Way::Increments {
            self.origin.fill();
            self.site.restore_point(server);
        }
        stop(recorder);
        // Waiting for a restore point has written this key.
        assert_eq!(self.origin.nodes[0].connect().last_of("SELECT 15,DEL tick"), ":1");
        self.site.run(server, "verify past");
    }

    /// Restores a whole backup, and then its application as `shop`. Nothing may be omitted.
    fn restore(&self, line: &str) {
        let address = self.target.address();
        let assert_has_all = |target| check(&target, &self.origin.things, &Refusals::default(), "");
        self.at_target(line, "").succeeded();
        assert_has_all(Keyspace::plain(address));
        assert_has_all(Keyspace::behind(address, self.origin.password.as_ref().unwrap()));

        let added = self.at_target(line, "--app=mail --as=shop").succeeded();
        assert_has_all(Keyspace::behind(address, &password_in(&added.stdout)));
    }

    fn at_source(&self, line: &str, options: &str) -> Ended {
        let Some((name, password)) = self.origin.user() else {
            return run(&mut self.shell(self.origin.address(), line, options));
        };
        let mut shell =
            self.shell(self.origin.address(), line, &format!("{options} --user={name}"));
        run(shell.env("RINGCASK_PASSWORD", password))
    }

    fn at_target(&self, line: &str, options: &str) -> Ended {
        run(&mut self.shell(self.target.address(), line, options))
    }

    /// Returns a shell command that runs `line`. Each `kvclient` in it talks to `server`, and gets
    /// `options`.
    fn shell(&self, server: SocketAddr, line: &str, options: &str) -> Command {
        let timeout_s = DEADLINE.as_secs();
        let function = format!(
            r#"kvclient() {{ "$KVCLIENT" -s {server} --timeout {timeout_s} "$@" {options}; }}"#
        );
        let mut shell = Command::new("bash");
        shell.args(["-e", "-o", "pipefail", "-c", &format!("{function}\n{line}")]);
        shell.env("KVCLIENT", binary("kvclient")).env("SERVER", server.to_string());
        shell.env("RCLONE_CONFIG", "/dev/null").current_dir(self.site.path(""));
        shell
    }
}

#[track_caller]
fn assert_is_empty(target: &Keyspace, things: &[Thing]) {
    let (present, _) = target.sort(things);
    assert!(present.is_empty(), "the target has {present:?}");
}

/// Checks that each thing has arrived or was named in a refusal, and that exactly the `parts` were
/// refused. Returns the things that have arrived.
#[track_caller]
fn check(target: &Keyspace, things: &[Thing], refusals: &Refusals, parts: &str) -> Vec<Thing> {
    let (arrived, mut lost) = target.sort(things);
    lost.retain(|thing| !thing.omissions().any(|omission| refusals.has_named(omission)));
    assert!(lost.is_empty(), "lost with exit code 0: {lost:#?}\n{}", refusals.text);
    assert_eq!(set_of(&refusals.parts), set_of(parts), "{}", refusals.text);
    arrived
}

/// Checks that `compare` finds no difference. Then removes the things from the target, and checks
/// that `compare` reports each one.
fn assert_misses_each(target: &Keyspace, things: &[Thing], compare: impl Fn() -> Ended) {
    compare().succeeded();
    let client = &mut target.connect();
    things.iter().for_each(|thing| thing.remove_at(client));
    let ended = compare();
    assert_eq!((ended.code(), ended.stdout.lines().count()), (1, things.len()), "{ended:?}");
    assert!(things.iter().all(|thing| ended.stdout.contains(thing.name)), "{ended:?}");
}
