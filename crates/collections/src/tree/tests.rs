//! Compares the tree with the standard library's collections, and checks the cost of its
//! operations.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fastrand::Rng;
use record_names::PagesId;

use super::{End, Node, Order, Pages, Place, Seeker, SharedNode, Source, Tree};

/// A stored tree, which each operation opens anew.
#[derive(Default)]
struct Stored {
    id: u128,
    pages: RefCell<BTreeMap<u64, Vec<u8>>>,
    root: RefCell<SharedNode>,
    numbers: Cell<(u64, u64)>,
    leaf_len_max: usize,
    has_short_leaves: bool,
    read_count: Cell<usize>,
    written_len: Cell<usize>,
    damage_count: Cell<usize>,
}

impl Source for Stored {
    fn read(&self, _: PagesId, number: u64, look: &mut dyn FnMut(&[u8])) {
        self.read_count.set(self.read_count.get() + 1);
        self.pages.borrow().get(&number).into_iter().for_each(|page| look(page));
    }

    fn read_ahead(&self, _: PagesId, _: &[u64]) {}

    fn has_failed(&self) -> bool {
        false
    }

    fn collect(&self, _: usize) {}

    fn resize(&self, _: usize, _: usize, _: usize) {}

    fn close(&self, _: usize) {}

    fn note_damage(&self) {
        self.damage_count.set(self.damage_count.get() + 1);
    }
}

impl Stored {
    fn new(leaf_len_max: usize) -> Self {
        Self { leaf_len_max, ..Self::default() }
    }

    fn with<T>(&self, run: impl FnOnce(&mut Tree<'_>) -> T) -> T {
        let leaves = (self.leaf_len_max, self.has_short_leaves);
        let pages = Pages::new(self, Some(PagesId(self.id)), self.numbers.get(), leaves);
        let mut tree = Tree::new(self.root.borrow().clone(), 0, &pages);
        let (damage_count, result) = (self.damage_count.get(), run(&mut tree));
        if self.damage_count.get() == damage_count {
            for (number, node) in pages.take_changes().drain() {
                let bytes = node.map(SharedNode::into_bytes);
                self.written_len.set(self.written_len.get() + bytes.as_ref().map_or(0, Vec::len));
                match bytes {
                    Some(bytes) => drop(self.pages.borrow_mut().insert(number, bytes)),
                    None => assert!(self.pages.borrow_mut().remove(&number).is_some()),
                }
            }
            self.numbers.set((pages.last.get(), pages.count.get()));
            self.root.replace(tree.root);
        }
        result
    }

    /// Checks that the tree has these entries, and that each page is reached once.
    fn check(&self, expected: Vec<(Vec<u8>, Vec<u8>)>) {
        let before = self.read_count.get();
        assert_eq!(self.with(|tree| tree.entries(0..usize::MAX, Order::Ascending)), expected);
        let page_count = self.pages.borrow().len();
        assert_eq!(self.read_count.get() - before, page_count);
        assert_eq!((self.numbers.get().1, self.damage_count.get()), (page_count as u64, 0));
    }
}

fn bytes(rng: &mut Rng) -> Vec<u8> {
    let len = if rng.u8(..20) == 0 { rng.usize(..300) } else { rng.usize(..6) };
    // Long keys have a common prefix.
    (0..len).map(|at| if len - at > 4 { 7 } else { rng.u8(..6) }).collect()
}

fn range(rng: &mut Rng, len: usize) -> std::ops::Range<usize> {
    let start = rng.usize(..=len);
    let len_max = if rng.u8(..30) == 0 { len } else { 4 };
    start..(start + rng.usize(..=len_max)).min(len)
}

#[test]
fn a_tree_with_keys_behaves_like_a_btree_map_r52() {
    for seed in 0..12 {
        let stored = Stored { has_short_leaves: seed % 2 == 0, ..Stored::new(64 << (seed % 3)) };
        let (rng, mut model) = (&mut Rng::with_seed(seed), BTreeMap::new());
        for step in 0..400 {
            stored.with(|tree| {
                for _ in 0..rng.usize(1..8) {
                    let (key, value) = (bytes(rng), bytes(rng));
                    let found = (model.range(..key.clone()).count(), model.get(&key).cloned());
                    let mut value_seen = None;
                    tree.look_up_once(&key, &mut |value| value_seen = Some(value.to_vec()));
                    assert_eq!(value_seen, found.1);
                    assert_eq!(tree.find(&key), found);
                    match rng.u8(..if step < 300 { 16 } else { 4 }) {
                        0 => {
                            let range = range(rng, model.len());
                            let mut positions = 0..;
                            model.retain(|_, _| !range.contains(&positions.next().unwrap()));
                            tree.remove_range(range);
                        }
                        1 | 2 => assert_eq!(tree.remove(&key), model.remove(&key)),
                        _ => assert_eq!(tree.put(&key, &value), model.insert(key, value)),
                    }
                }
            });
            if step % 20 == 19 {
                stored.check(model.clone().into_iter().collect());
            }
        }
        stored.with(|tree| tree.remove_range(0..usize::MAX));
        stored.check(Vec::new());
    }
}

#[test]
fn a_tree_without_keys_behaves_like_a_deque_r52() {
    for seed in 0..12 {
        let (rng, stored) = (&mut Rng::with_seed(seed), Stored::new(64 << (seed % 3)));
        let mut model = VecDeque::new();
        for step in 0..1500 {
            let (value, len) = (bytes(rng), model.len());
            let (index, range) = ([0, len, rng.usize(..=len)][rng.usize(..3)], range(rng, len));
            stored.with(|tree| match rng.u8(..if step < 1200 { 16 } else { 4 }) {
                0 => {
                    model.drain(range.clone());
                    if step % 2 == 0 { tree.remove_range(range) } else { tree.remove_read(range) }
                }
                1 if index < len => {
                    tree.set_at(index, &value);
                    model[index] = value;
                }
                2 => {
                    let found = tree.entries(range.clone(), Order::Descending);
                    assert!(found.iter().map(|it| &it.1).eq(model.range(range).rev()));
                    assert_eq!(tree.at(index).map(|it| it.1).as_ref(), model.get(index));
                }
                _ => {
                    tree.insert_at(index, &value);
                    model.insert(index, value);
                }
            });
            if step % 50 == 49 {
                stored.check(model.iter().map(|value| (Vec::new(), value.clone())).collect());
            }
        }
    }
}

#[test]
fn entries_that_are_added_together_get_the_same_leaves_as_one_by_one() {
    for seed in 0..12 {
        let new = || Stored { has_short_leaves: seed % 2 == 0, ..Stored::new(64 << (seed % 3)) };
        let together = new();
        let one_by_one = new();
        let rng = &mut Rng::with_seed(seed);
        let mut model = VecDeque::new();
        let mut distance = 0_u32;
        for _ in 0..100 {
            let end = if rng.bool() { End::Left } else { End::Right };
            let mut entries = Vec::new();
            for _ in 0..rng.usize(..30) {
                distance += rng.u32(1..300);
                let number =
                    if end == End::Left { (1 << 31) - distance } else { (1 << 31) + distance };
                let key = if seed < 6 { number.to_be_bytes().to_vec() } else { Vec::new() };
                entries.push((key, bytes(rng)));
            }
            together.with(|tree| tree.extend(end, entries.iter().cloned()));
            for (key, value) in entries {
                one_by_one.with(|tree| match (&key[..], end) {
                    ([], End::Left) => tree.insert_at(0, &value),
                    ([], End::Right) => tree.insert_at(model.len(), &value),
                    _ => assert_eq!(tree.put(&key, &value), None),
                });
                model.insert(if end == End::Left { 0 } else { model.len() }, (key, value));
            }
        }
        together.check(model.clone().into());
        let leaves = |stored: &Stored| {
            BTreeSet::from_iter(stored.pages.borrow().values().filter(|it| it[0] == 0).cloned())
        };
        assert_eq!(leaves(&together), leaves(&one_by_one));
        for (rank, (key, value)) in model.into_iter().enumerate().filter(|_| seed < 6) {
            assert_eq!(together.with(|tree| tree.find(&key)), (rank, Some(value)));
        }
    }
}

#[test]
fn ascending_keys_are_found_with_one_read_of_each_page() {
    let rng = &mut Rng::with_seed(1);
    for (count, step) in [(0, 1), (3, 1), (2000, 1), (2000, 7), (2000, 300)] {
        let stored = Stored::new(128);
        let model: BTreeMap<_, _> = (0..count).map(|_| (rng.u16(..4000), bytes(rng))).collect();
        stored.with(|tree| model.iter().for_each(|(key, it)| _ = tree.put(&key.to_be_bytes(), it)));
        stored.read_count.set(0);
        stored.with(|tree| {
            let mut seeker = Seeker::new(tree);
            for key in (0..4100_u16).step_by(step) {
                assert_eq!(seeker.seek(&key.to_be_bytes()), model.get(&key).map(Vec::as_slice));
            }
        });
        assert!(stored.read_count.get() <= stored.pages.borrow().len());
    }
}

fn list_of(count: usize, value: &[u8]) -> Stored {
    let stored = Stored::new(1024);
    stored.with(|tree| (0..count).for_each(|index| tree.insert_at(index, value)));
    stored
}

#[test]
fn a_queue_fills_its_pages_and_its_costs_hardly_grow_with_its_length() {
    let costs = [2000, 20_000].map(|count| {
        let stored = list_of(count, &[0; 100]);
        assert!(stored.pages.borrow().len() < count / 10 * 11 / 10);
        stored.written_len.set(0);
        for _ in 0..100 {
            stored.with(|tree| tree.insert_at(0, &[1; 100]));
            stored.with(|tree| tree.remove_range(count..count + 1));
        }
        (stored.read_count.get(), stored.written_len.get())
    });
    assert!(costs[1].0 < costs[0].0 * 2 && costs[1].1 < costs[0].1 * 2, "{costs:?}");
}

#[test]
fn short_leaves_write_less_for_short_keys_and_need_no_more_pages_for_long_ones() {
    let costs = |key_len, has_short_leaves| {
        let stored = Stored { has_short_leaves, ..Stored::new(1024) };
        let rng = &mut Rng::with_seed(1);
        for _ in 0..2000 {
            let key: Vec<_> = (0..key_len).map(|_| rng.u8(..)).collect();
            stored.with(|tree| tree.put(&key, b""));
        }
        (stored.written_len.get(), stored.numbers.get().1)
    };
    assert!(costs(20, true).0 < costs(20, false).0 * 4 / 5);
    assert_eq!(costs(100, true), costs(100, false));
}

#[test]
fn a_large_element_is_not_written_again_for_its_neighbours() {
    let stored = list_of(1, &[0; 100_000]);
    stored.written_len.set(0);
    [1, 0].into_iter().for_each(|index| stored.with(|tree| tree.insert_at(index, b"small")));
    assert!(stored.written_len.get() < 100);
}

#[test]
fn a_count_and_a_leaf_change_in_place_unless_another_command_reads_the_node() {
    // This id keeps the pages apart from those of other tests in the node cache.
    let stored = Stored { id: 1500, ..list_of(2005, &[0; 100]) };
    stored.with(|tree| {
        let shared = tree.root.clone();
        tree.insert_at(2005, b"a");
        assert_eq!((shared.count(), tree.len()), (2005, 2006));
        let addresses = |tree: &Tree<'_>| {
            let path = tree.path_to(Place::Index(2005)).unwrap();
            let steps = path.inner.iter().chain([&path.leaf]);
            steps.map(|step| std::ptr::from_ref(&*step.node)).collect::<Vec<_>>()
        };
        let before = addresses(tree);
        tree.insert_at(2006, b"b");
        assert_eq!((before.len(), addresses(tree)), (3, before));
    });
}

#[test]
fn a_command_reuses_the_memory_of_the_previous_commands_leaf() {
    let stored = list_of(100, &[0; 100]);
    let address_at = |index| {
        stored.with(|tree| {
            let leaf = tree.path_to(Place::Index(index)).unwrap().leaf.node;
            leaf.entry(0).value.as_ptr()
        })
    };
    let first = address_at(0);
    // These allocations would reuse that memory, if it had been freed.
    let _others: Vec<_> = (1000..1040).map(Vec::<u8>::with_capacity).collect();
    assert_eq!(address_at(50), first);
}

#[test]
fn a_count_is_stored_correctly_when_its_encoded_length_changes() {
    let mut node = Node::parse(&[1, 1, 2, b'a', 7, 1, 1, 2, b'b', 8, 5]).unwrap();
    for count in [127, 128, 300, 16_383, 16_384, 20_000, 127, 1] {
        node.edit().set_count(0, count);
        assert_eq!((node.count(), node.entry(0).child().page), (count + 5, 7));
        assert_eq!(Node::parse(&node.to_bytes()).as_deref(), Some(&*node));
    }
}

#[test]
fn scattered_removals_free_pages() {
    let stored = list_of(5000, &[0; 30]);
    let page_count = stored.pages.borrow().len();
    for index in (0..5000).rev().filter(|index| index % 20 > 0) {
        stored.with(|tree| tree.remove_range(index..index + 1));
    }
    assert!(stored.pages.borrow().len() < page_count / 5);
}

#[test]
fn a_missing_or_inconsistent_page_is_reported_without_a_panic_r52() {
    let (rng, stored) = (&mut Rng::with_seed(1), Stored::new(64));
    stored.with(|tree| (0..300_u32).for_each(|key| _ = tree.put(&key.to_be_bytes(), b"value")));
    let (whole, root) = (stored.pages.borrow().clone(), stored.root.borrow().clone());
    for (number, page) in &whole {
        let longer = [page, &page[1..]].concat();
        let higher = [&[255], &page[1..]].concat();
        for damaged in [Vec::new(), page[..page.len() - 1].to_vec(), longer, higher] {
            stored.pages.replace(whole.clone());
            stored.root.replace(root.clone());
            stored.pages.borrow_mut().insert(*number, damaged);
            stored.damage_count.set(0);
            for key in 0..300_u32 {
                stored.with(|tree| tree.look_up_once(&key.to_be_bytes(), &mut |_| ()));
            }
            assert!(stored.damage_count.replace(0) > 0);
            stored.with(|tree| {
                tree.each(0..usize::MAX, Order::Ascending, |_, _| ());
                tree.put(&rng.u32(..300).to_be_bytes(), &[0; 50]);
                tree.remove_range(range(rng, 300));
            });
            assert!(stored.damage_count.get() > 0);
        }
    }
}

#[test]
fn no_page_keeps_the_bytes_of_an_erased_key_r187() {
    const ORDER_LEN: usize = 2;
    // Neighbours differ only in their last byte, so most separators are whole keys.
    let key_of = |number: usize| format!("==member{number:03}").into_bytes();
    for seed in 0..6 {
        let stored = Stored::new(64 << (seed % 3));
        let mut rng = Rng::with_seed(seed);
        let mut kept: Vec<Vec<u8>> = Vec::new();
        for _ in 0..600 {
            let key = key_of(rng.usize(..300));
            match kept.binary_search(&key) {
                Err(rank) => {
                    stored.with(|tree| tree.put(&key, &[]));
                    kept.insert(rank, key);
                }
                Ok(rank) if rng.u8(..4) == 0 => {
                    let ranks = rank..kept.len().min(rank + rng.usize(1..12));
                    stored.with(|tree| tree.erase_read(ranks.clone(), ORDER_LEN));
                    kept.drain(ranks);
                }
                Ok(rank) => {
                    assert!(stored.with(|tree| tree.erase(&key, ORDER_LEN)));
                    kept.remove(rank);
                }
            }
            let pages = stored.pages.borrow();
            let root = stored.root.borrow().to_bytes();
            // An entry begins with the lengths of its key and its value.
            let key_len = key_of(0).len();
            let all = pages.values().chain([&root]).flat_map(|page| page.windows(2 + key_len));
            let whole = all.filter(|bytes| usize::from(bytes[0]) == key_len).map(|it| &it[2..]);
            for key in whole.filter(|key| key.starts_with(b"==member")) {
                assert!(kept.iter().any(|it| it == key), "{} stays", key.escape_ascii());
            }
        }
        for (rank, key) in kept.iter().enumerate() {
            assert_eq!(stored.with(|tree| tree.find(key)), (rank, Some(Vec::new())));
        }
        stored.check(kept.into_iter().map(|key| (key, Vec::new())).collect());
    }
}
