//! Runs the state machines of several servers against each other.

use std::time::Duration;

use super::*;

const HOME: u8 = 16;

struct Server {
    choices: Choices,
    run_id: u128,
    ready_since_ms: Option<u64>,
    is_running: bool,
}

/// A simulated cluster with one application. Each server's port is its index.
struct Site {
    servers: Vec<Server>,
    primary: usize,
    /// The pairs of servers that cannot reach each other.
    cuts: Vec<[usize; 2]>,
    start: Instant,
    now_ms: u64,
    /// The old and the new port of each announcement so far.
    announced: Vec<(u16, u16)>,
}

fn shop() -> MasterName {
    MasterName { text: "shop".to_owned(), home: Some(HOME) }
}

impl Site {
    fn new(count: usize, primary: usize) -> Self {
        let mut site = Self {
            servers: Vec::new(),
            primary,
            cuts: Vec::new(),
            start: Instant::now(),
            now_ms: 0,
            announced: Vec::new(),
        };
        for _ in 0..count {
            let server = site.new_process();
            site.servers.push(server);
        }
        site
    }

    fn new_process(&mut self) -> Server {
        self.now_ms += 1;
        Server {
            choices: Choices::default(),
            run_id: self.now_ms.into(),
            ready_since_ms: Some(self.now_ms),
            is_running: true,
        }
    }

    fn restart(&mut self, index: usize) {
        self.servers[index] = self.new_process();
    }

    /// Returns the answers that the server `asker` gets, after a round trip through their text
    /// format.
    fn answers_at(&self, asker: usize) -> Vec<Candidate> {
        let is_cut = |to| self.cuts.contains(&[asker, to]) || self.cuts.contains(&[to, asker]);
        let heard =
            self.servers.iter().enumerate().filter(|(to, it)| it.is_running && !is_cut(*to));
        let answer = |(index, server): (usize, &Server)| {
            let led = u64::from(index == self.primary) << HOME;
            let text = format!("{} [::1]:1 - a:{index} b:{index} room {led}", server.run_id);
            let candidate = Candidate {
                ready_since_ms: server.ready_since_ms,
                choices: server.choices.confirmed(),
                ..Candidate::parse(&text).unwrap()
            };
            Candidate::parse(&candidate.to_text()).unwrap()
        };
        heard.map(answer).collect()
    }

    fn step(&mut self, at: usize, answers: &[Candidate], begun_ms: u64, client: Client) {
        let names = [shop()];
        let look_up = LookUp {
            begun_at: self.start + Duration::from_millis(begun_ms),
            answers,
            server_count: self.servers.len(),
            names: &names,
            asked: if client == Client::Asks { &names } else { &[] },
            has_listeners: client == Client::Listens,
        };
        let switches = self.servers[at].choices.step(&look_up);
        self.announced.extend(switches.iter().map(|it| (it.old.port, it.new.port)));
    }

    fn look_up(&mut self, at: usize, client: Client) -> Option<usize> {
        self.now_ms += 1;
        self.step(at, &self.answers_at(at), self.now_ms, client);
        self.servers[at].choices.master_of(&shop()).map(|it| it.addresses.server.port.into())
    }

    fn ask(&mut self, at: usize) -> Option<usize> {
        self.look_up(at, Client::Asks)
    }

    /// Performs, on each running server, the look-up that a server makes twice a second.
    fn tick(&mut self) {
        for at in 0..self.servers.len() {
            if self.servers[at].is_running {
                self.look_up(at, Client::None);
            }
        }
    }

    #[track_caller]
    fn assert_all_name(&mut self, master: usize) {
        for at in 0..self.servers.len() {
            if self.servers[at].is_running {
                assert_eq!(self.ask(at), Some(master), "at server {at}");
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Client {
    None,
    Asks,
    Listens,
}

#[test]
fn the_master_stays_even_if_the_former_master_returns_as_the_primary_r125() {
    let mut site = Site::new(3, 2);
    site.assert_all_name(2);
    site.servers[2].ready_since_ms = None;
    site.primary = 1;
    site.assert_all_name(1);
    assert_eq!(site.announced, [(2, 1); 3]);

    site.restart(2);
    site.primary = 2;
    assert_eq!(site.ask(2), Some(1));
    site.assert_all_name(1);
    assert_eq!(site.announced.len(), 3);
}

#[test]
fn a_choice_survives_the_restart_of_all_servers_except_its_master_r125() {
    let mut site = Site::new(3, 1);
    assert_eq!(site.ask(0), Some(1));
    site.tick();
    site.primary = 2;
    site.restart(0);
    site.restart(2);
    site.assert_all_name(1);
}

#[test]
fn no_master_is_chosen_before_a_client_needs_one_r125() {
    let mut site = Site::new(3, 1);
    site.tick();
    assert_eq!(site.look_up(0, Client::Listens), None);
    site.primary = 2;
    site.assert_all_name(2);

    site.servers[2].is_running = false;
    site.tick();
    site.primary = 1;
    assert_eq!(site.look_up(0, Client::Listens), Some(1));
    assert_eq!(site.announced, [(2, 1)]);
}

#[test]
fn a_master_that_has_hung_gets_no_clients_back_r72_r125() {
    let mut site = Site::new(3, 2);
    site.assert_all_name(2);
    site.servers[2].is_running = false;
    assert_eq!(site.ask(1), Some(0));
    site.servers[2].is_running = true;
    assert_eq!(site.ask(2), Some(0));
    site.assert_all_name(0);
}

#[test]
fn a_server_that_was_cut_off_takes_no_clients_from_the_master_r125() {
    let mut site = Site::new(3, 2);
    site.assert_all_name(2);
    site.cuts = vec![[0, 1], [0, 2]];
    assert_eq!(site.ask(0), Some(0));
    site.cuts = vec![[0, 2]];
    assert_eq!([0, 1, 2].map(|at| site.ask(at)), [None, Some(2), Some(2)]);
    site.cuts.clear();
    site.assert_all_name(2);
}

#[test]
fn a_restarted_server_does_not_replace_a_master_that_it_cannot_reach_yet_r125() {
    let mut site = Site::new(3, 2);
    site.assert_all_name(2);
    site.restart(0);
    site.cuts = vec![[0, 2]];
    assert_eq!([0, 1].map(|at| site.ask(at)), [None, Some(2)]);

    // Once no server can reach the master, any server can replace it.
    site.servers[2].is_running = false;
    site.tick();
    site.assert_all_name(1);
}

#[test]
fn the_last_running_server_keeps_its_clients_when_the_others_return_r125() {
    let mut site = Site::new(3, 2);
    site.assert_all_name(2);
    site.servers[0].is_running = false;
    site.servers[2].is_running = false;
    site.assert_all_name(1);
    site.restart(0);
    site.restart(2);
    site.assert_all_name(1);
}

#[test]
fn servers_that_choose_different_masters_concurrently_agree_afterwards_r125() {
    let mut site = Site::new(3, 2);
    let early = site.answers_at(0);
    site.primary = 1;
    assert_eq!(site.ask(1), Some(1));
    site.step(0, &early, site.now_ms, Client::Asks);
    site.assert_all_name(1);
}

#[test]
fn a_slow_look_up_does_not_bring_back_a_failed_master_r125() {
    let mut site = Site::new(3, 2);
    site.assert_all_name(2);
    let slow = site.answers_at(0);
    let begun_ms = site.now_ms;
    site.servers[2].is_running = false;
    assert_eq!(site.ask(0), Some(0));
    site.step(0, &slow, begun_ms, Client::Asks);
    assert_eq!(site.announced, [(2, 0)]);
}

#[test]
fn despite_random_restarts_and_moves_the_master_changes_only_if_it_fails_r125() {
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let count = random.usize(2..7);
        let mut site = Site::new(count, 0);
        let mut named = None;
        for _ in 0..200 {
            let index = random.usize(..count);
            let action = random.u8(..8);
            match action {
                0 => site.servers[index].is_running = false,
                1 => site.servers[index].ready_since_ms = None,
                2 | 3 => site.restart(index),
                4 => site.primary = index,
                _ if site.servers[index].is_running => {
                    let answer = site.ask(index);
                    let has_ready =
                        site.servers.iter().any(|it| it.is_running && it.ready_since_ms.is_some());
                    assert_eq!(answer.is_some(), has_ready, "seed {seed}");
                    assert!(named.is_none() || answer == named, "seed {seed}");
                    named = answer;
                }
                _ => {}
            }
            if action < 4 && named == Some(index) {
                named = None;
            }
            site.tick();
        }
    }
}
