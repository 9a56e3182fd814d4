//! Tests of the order of logins. They step the queue, and compute no hashes.

use super::*;

/// The correct password of every user.
const RIGHT: u64 = 0;

/// A login queue whose hashes finish when the test says so.
struct QueueFixture {
    queue: LoginQueue,
    now: Instant,
    /// The password of each ticket.
    passwords: Vec<u64>,
    told: HashMap<Ticket, Action>,
    hashing: Option<Ticket>,
}

fn digest(name: u64, password: u64) -> Digest {
    let bytes = [name, password, 0, 0].map(u64::to_le_bytes);
    bytes.concat().try_into().unwrap()
}

fn address(host: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, host])
}

impl QueueFixture {
    fn new(waiting_count_max: usize) -> Self {
        let (queue, now) = (LoginQueue::new(waiting_count_max), Instant::now());
        Self { queue, now, passwords: Vec::new(), told: HashMap::new(), hashing: None }
    }

    fn step(&mut self, event: Event) {
        for (ticket, action) in self.queue.step(self.now, event) {
            assert_eq!(self.told.insert(ticket, action), None, "one action for each ticket");
            if action == Action::Hash {
                assert_eq!(self.hashing.replace(ticket), None, "one hash at a time");
            }
        }
        assert!(self.queue.waiting.len() <= self.queue.waiting_count_max);
    }

    fn arrive(&mut self, host: u8, name: u64, password: u64) -> Ticket {
        let ticket = Ticket(self.passwords.len() as u64);
        self.passwords.push(password);
        let (digest, name) = (digest(name, password), digest(name, 0));
        self.step(Event::Arrived(ticket, Attempt { digest, name, address: address(host) }));
        ticket
    }

    fn leave(&mut self, ticket: Ticket) {
        self.hashing.take_if(|hashing| *hashing == ticket);
        self.step(Event::Left(ticket));
    }

    fn end_hash(&mut self) {
        let index = usize::try_from(self.hashing.take().unwrap().0).unwrap();
        self.step(Event::Hashed { is_right: self.passwords[index] == RIGHT });
    }

    /// Sends six new wrong passwords from host 1 during one hash, either for user 1 or for new user
    /// names.
    fn flood(&mut self, has_new_names: bool) {
        for _ in 0..6 {
            let number = self.passwords.len() as u64 + 100;
            self.arrive(1, if has_new_names { number } else { 1 }, number);
        }
        self.end_hash();
    }

    /// Floods the queue until `ticket` gets an action. Returns the action, and how many hashes it
    /// took.
    fn flood_until_answered(&mut self, ticket: Ticket, has_new_names: bool) -> (Action, usize) {
        for count in 0..1000 {
            if let Some(action) = self.told.get(&ticket) {
                return (*action, count);
            }
            self.flood(has_new_names);
        }
        panic!("it waits for ever");
    }
}

#[test]
fn equal_attempts_cost_one_hash_and_no_place_in_the_queue() {
    for (password, action) in [(RIGHT, Action::Accept), (7, Action::Refuse)] {
        let mut desk = QueueFixture::new(1);
        desk.arrive(1, 2, RIGHT);
        let tickets: Vec<_> = (0..=255).map(|host| desk.arrive(host, 1, password)).collect();
        desk.end_hash();
        desk.end_hash();
        assert!(tickets[1..].iter().all(|ticket| desk.told[ticket] == action));
        assert_eq!((desk.queue.hash_count, desk.hashing), (2, None));
    }
}

#[test]
fn wrong_passwords_are_remembered_up_to_the_limit() {
    let mut desk = QueueFixture::new(1);
    for password in 1..=REMEMBERED_COUNT_MAX as u64 + 1 {
        desk.arrive(1, 1, password);
        desk.end_hash();
    }
    let [kept, forgotten] = [2, 1].map(|password| desk.arrive(1, 1, password));
    assert_eq!((desk.told[&kept], desk.told[&forgotten]), (Action::Refuse, Action::Hash));
    assert_eq!(desk.queue.wrong.counts.len(), REMEMBERED_COUNT_MAX);
    assert!(desk.queue.failed_at.len() <= REMEMBERED_COUNT_MAX);
}

#[test]
fn a_full_queue_turns_the_next_attempt_away() {
    let mut desk = QueueFixture::new(3);
    let tickets = [1, 2, 3, 4, 5].map(|name| desk.arrive(1, name, RIGHT));
    let told = tickets.map(|ticket| desk.told.get(&ticket).copied());
    assert_eq!(told, [Some(Action::Hash), None, None, None, Some(Action::TurnAway)]);
}

#[test]
fn a_first_login_from_another_address_or_user_overtakes_a_flood() {
    for (host, name, has_new_names) in [(2, 1, false), (1, 2, false), (2, 2, true)] {
        let mut desk = QueueFixture::new(32);
        (0..20).for_each(|_| desk.flood(has_new_names));
        let ticket = desk.arrive(host, name, RIGHT);
        let (action, hash_count) = desk.flood_until_answered(ticket, has_new_names);
        assert!(
            action == Action::Hash && hash_count <= 2,
            "{host} {name}: {action:?} {hash_count}"
        );
    }
}

#[test]
fn a_login_that_resembles_the_flood_overtakes_it_at_its_second_attempt() {
    for (has_new_names, does_leave) in [(false, false), (true, false), (false, true)] {
        let mut desk = QueueFixture::new(32);
        (0..20).for_each(|_| desk.flood(has_new_names));
        let first = desk.arrive(1, 1, RIGHT);
        if does_leave {
            desk.leave(first);
        } else {
            desk.leave(desk.hashing.unwrap());
            for password in 50..60 {
                desk.arrive(2, 9, password);
            }
            assert_eq!(desk.told[&first], Action::TurnAway);
            (0..20).for_each(|_| desk.flood(has_new_names));
        }
        let second = desk.arrive(1, 1, RIGHT);
        let (action, hash_count) = desk.flood_until_answered(second, has_new_names);
        assert!(action == Action::Hash && hash_count <= 2, "{action:?} {hash_count}");
    }
}

#[test]
fn the_lowest_ranked_attempt_does_not_wait_forever() {
    let mut desk = QueueFixture::new(1000);
    desk.arrive(1, 1, 7);
    desk.end_hash();
    desk.arrive(1, 2, 7);
    let ticket = desk.arrive(1, 1, RIGHT);
    let (action, hash_count) = desk.flood_until_answered(ticket, true);
    assert!(action == Action::Hash && hash_count as u64 <= OLDEST_EVERY, "{hash_count}");
}

#[test]
fn a_client_that_leaves_gets_no_hash_and_its_turn_goes_to_the_next() {
    let mut desk = QueueFixture::new(8);
    let [first, gone, equal] = [1, 2, 1].map(|password| desk.arrive(1, 1, password));
    desk.leave(gone);
    desk.leave(first);
    assert_eq!(desk.hashing, Some(equal));
    desk.end_hash();
    assert!(desk.hashing.is_none() && !desk.told.contains_key(&gone));
}

#[test]
fn an_address_is_suspect_while_its_recent_failures_reach_the_limit() {
    let mut desk = QueueFixture::new(1);
    for password in 1..=FAILURE_COUNT_MAX as u64 {
        assert!(!desk.queue.is_suspect(desk.now, address(1)));
        desk.arrive(1, 1, password);
        desk.end_hash();
    }
    let end = desk.now + RECENT;
    assert!(desk.queue.is_suspect(end, address(1)) && !desk.queue.is_suspect(end, address(2)));
    assert!(!desk.queue.is_suspect(end + Duration::from_millis(1), address(1)));
}
