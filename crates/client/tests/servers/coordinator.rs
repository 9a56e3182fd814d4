//! Tests the client of the ECS against mock nodes.

use std::io::BufReader;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::{Config, Coordinator, Credentials, Error, Interrupt};

use crate::support::{PATIENCE, Peer, SHORT, nobody};

const DONE: &str = "join_success x";
const REQUEST: &str = "join x";

/// A node that answers `ping`, and records all other requests.
#[derive(Clone)]
struct Node {
    address: String,
    /// The next replies. The last one is repeated, and an empty one closes the connection.
    replies: Arc<Mutex<Vec<String>>>,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Node {
    fn start(replies: &[&str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let node = Self { address, replies: Arc::default(), requests: Arc::default() };
        node.set(replies);
        let shared = node.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let (node, reader) = (shared.clone(), BufReader::new(stream.unwrap()));
                std::thread::spawn(move || node.serve(Peer { reader }));
            }
        });
        node
    }

    fn set(&self, replies: &[&str]) {
        *self.replies.lock().unwrap() = replies.iter().map(|reply| (*reply).to_owned()).collect();
    }

    fn serve(&self, mut peer: Peer) {
        loop {
            let reply = match peer.raw_line().trim_end() {
                "" => return,
                "ping" => "pong".to_owned(),
                line => {
                    self.requests.lock().unwrap().push(line.to_owned());
                    let mut replies = self.replies.lock().unwrap();
                    if replies.len() > 1 { replies.remove(0) } else { replies[0].clone() }
                }
            };
            if reply.is_empty() {
                return;
            }
            peer.write(&format!("{reply}\r\n"));
        }
    }

    fn request_count(&self) -> usize {
        self.requests.lock().unwrap().len()
    }
}

fn client(nodes: &[&str], timeout: Duration) -> Coordinator {
    Coordinator::new(nodes.join(","), Config { timeout, ..Config::default() })
}

fn not_the_leader(leader: &str, nodes: &[&str]) -> String {
    format!("error not the leader; ask {leader}; the nodes are {}", nodes.join(","))
}

fn no_leader(nodes: &[&str]) -> String {
    format!("error no leader; the nodes are {}", nodes.join(","))
}

#[test]
fn a_single_ecs_gets_the_request_and_nothing_else() {
    let address = crate::support::server(vec![Box::new(|mut peer| {
        peer.answer("join x y", "error unknown verb");
        peer.answer(REQUEST, DONE);
    })]);
    let mut ecs = client(&[&address], PATIENCE);
    assert_eq!(ecs.ask("join x\ny").unwrap(), "error unknown verb");
    assert_eq!(ecs.ask(REQUEST).unwrap(), DONE);
}

#[test]
fn a_redirect_names_the_leader_which_is_asked_first_from_then_on() {
    let (leader, other) = (Node::start(&[DONE]), Node::start(&[DONE]));
    let follower = Node::start(&[&not_the_leader(&leader.address, &[&other.address])]);
    let mut ecs = client(&[&follower.address], PATIENCE);
    for _ in 0..2 {
        assert_eq!(ecs.ask(REQUEST).unwrap(), DONE);
    }
    assert_eq!((ecs.address(), ecs.nodes().len()), (leader.address.as_str(), 3));
    assert_eq!([&follower, &leader, &other].map(Node::request_count), [1, 2, 0]);
}

#[test]
fn an_election_is_waited_for_and_its_winner_is_learned_from_the_replies() {
    let (dead, winner, follower) = (nobody(), Node::start(&[DONE]), Node::start(&[]));
    let all = [dead.address.as_str(), &follower.address, &winner.address];
    follower.set(&[&not_the_leader(&dead.address, &all), &no_leader(&all)]);
    winner.set(&[&no_leader(&all), &no_leader(&all), &no_leader(&all), DONE]);
    assert_eq!(client(&all[..2], PATIENCE).ask(REQUEST).unwrap(), DONE);
    assert_eq!(winner.request_count(), 4);
}

#[test]
fn a_paused_node_is_passed_over_without_getting_the_request() {
    let paused = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, leader) = (paused.local_addr().unwrap().to_string(), Node::start(&[DONE]));
    assert_eq!(client(&[&address, &leader.address], PATIENCE).ask(REQUEST).unwrap(), DONE);
    let mut peer = Peer { reader: BufReader::new(paused.accept().unwrap().0) };
    assert_eq!([peer.raw_line(), peer.raw_line()], ["ping", ""]);
}

#[test]
fn a_request_that_may_have_been_executed_is_not_repeated() {
    let unknown = "error unknown outcome: no leader; the nodes are gone";
    let (first, second) = (Node::start(&[unknown, ""]), Node::start(&[DONE]));
    let mut ecs = client(&[&first.address, &second.address], PATIENCE);
    assert_eq!(ecs.ask(REQUEST).unwrap(), unknown);
    assert!(matches!(ecs.ask(REQUEST), Err(Error::Broken { .. })));
    assert_eq!([&first, &second].map(Node::request_count), [2, 0]);
}

#[test]
fn without_a_leader_the_error_says_so_and_names_the_nodes() {
    let (dead, node) = (nobody(), Node::start(&[]));
    let mut all = [dead.address.as_str(), &node.address];
    all.sort_unstable();
    let unanswered =
        format!("no leader of the ECS answers, though {} names {}", node.address, dead.address);
    for (reply, why) in [
        (no_leader(&all), "the ECS has no leader"),
        (not_the_leader(&dead.address, &all), &unanswered),
    ] {
        node.set(&[&reply]);
        let error = client(&[&node.address], SHORT).ask(REQUEST).unwrap_err();
        assert_eq!(error.to_string(), format!("cannot reach {}: {why}", all.join(",")));
        assert_eq!(error.no_leader().unwrap().node, node.address);
    }
}

#[test]
fn nodes_that_all_refuse_connections_are_not_waited_for() {
    let (first, second) = (nobody(), nobody());
    let error = client(&[&first.address, &second.address], Duration::MAX).ask(REQUEST).unwrap_err();
    let text = error.to_string();
    assert!(text.ends_with("connection refused") && error.no_leader().is_none(), "{text}");
    assert!(text.contains(&first.address) && text.contains(&second.address), "{text}");
}

#[test]
fn a_refused_login_is_not_tried_at_the_other_nodes() {
    let (first, second) = (Node::start(&["error wrong password"]), Node::start(&[DONE]));
    let config = Config { credentials: Some(Credentials::new("a", "b")), ..Config::default() };
    let mut ecs = Coordinator::new(format!("{},{}", first.address, second.address), config);
    assert!(matches!(ecs.ask(REQUEST), Err(Error::Complaint { .. })));
    assert_eq!(second.request_count(), 0);
}

#[test]
fn an_interrupt_ends_the_search() {
    let interrupt = Interrupt::default();
    let (raised, dead) = (interrupt.clone(), nobody());
    let reply = no_leader(&[&dead.address]);
    let address = crate::support::server(vec![
        Box::new(move |mut peer| peer.answer(REQUEST, &reply)),
        Box::new(move |_| raised.raise()),
    ]);
    let config = Config { timeout: PATIENCE, interrupt: Some(interrupt), ..Config::default() };
    let error = Coordinator::new(address, config).ask(REQUEST).unwrap_err();
    assert!(matches!(error, Error::Interrupted { .. }), "{error}");
}
