//! Tests of tasks, with the changes that a server makes for them.

use crate::settings::{Kind, RestorePoint};
use record_names::Pinned;

use super::*;
use crate::changes::{self, next_id};
use crate::{Closing, ClosingChange, Options};

/// A cluster's settings, and the databases that have keys.
struct Site {
    settings: Settings,
    filled: Vec<u8>,
}

fn rewind(time_ms: u64) -> Task {
    Task::Rewind {
        restore_point: RestorePoint { time_ms, ..RestorePoint::default() },
        database_count: 1,
    }
}

impl Site {
    /// Returns a cluster with the queue `shop` in database 16, and the store `next` in 17.
    fn new() -> Self {
        let mut site = Self { settings: Settings::default(), filled: Vec::new() };
        site.add("shop", Kind::Queue);
        site.add("next", Kind::Store);
        site
    }

    fn add(&mut self, name: &str, kind: Kind) {
        self.add_with(name, kind, 1);
    }

    /// Returns a cluster that has `wide` in databases 18 to 33, and 14 free databases from 50 on.
    fn crowded() -> Self {
        let mut site = Self::new();
        site.add_with("wide", Kind::Store, 16);
        site.add_with("other", Kind::Store, 16);
        site
    }

    fn add_with(&mut self, name: &str, kind: Kind, count: u8) {
        let options =
            Options { kind: Some(kind), database_count: Some(count), ..Options::default() };
        self.change(|it, facts| changes::reserve(it, name, &options, facts)).unwrap();
        self.change(|it, facts| changes::add_password(it, name, &format!("{:064x}", facts.new_id)))
            .unwrap();
    }

    /// Applies a change as a server does: a refused change is not stored.
    fn change(
        &mut self,
        change: impl FnOnce(&mut Settings, &mut Facts<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let is_empty = &mut |database| !self.filled.contains(&database);
        let new_id = next_id(&self.settings);
        let mut changed = self.settings.clone();
        change(
            &mut changed,
            &mut Facts {
                new_id,
                pinned: Pinned::NONE,
                event_letters: "",
                is_empty,
                has_indexes: &|_| false,
                allows_short_siblings: true,
            },
        )?;
        self.settings = Settings { revision: new_id, ..changed };
        Ok(())
    }

    fn begin(&mut self, name: &str, task: &Task) -> Result<Work, Error> {
        self.change(|settings, facts| begin(settings, name, task, facts))?;
        Ok(Progress::of(name, &self.settings).unwrap().work)
    }

    fn run(&mut self, mut closing: Closing) -> Result<(), Error> {
        let mut changes = closing.steps(true).into_iter().map(|step| step.change);
        changes.try_for_each(|change| self.change(|it, facts| closing.apply(change, it, facts)))
    }

    fn end(&mut self, name: &str, work: &Work) -> Result<(), Error> {
        self.change(|settings, facts| end(settings, name, work.id, facts.new_id))
    }

    fn swap(&mut self, name: &str, task: &Task) {
        let work = self.begin(name, task).unwrap();
        self.run(Closing::swap(name, work.id)).unwrap();
        self.end(name, &work).unwrap();
    }

    fn entry(&self, name: &str) -> &Application {
        &self.settings.applications[name]
    }
}

#[test]
fn a_swap_exchanges_data_and_placements_and_reopens_only_open_applications_r158() {
    let mut site = Site::new();
    site.run(Closing::close("next", None)).unwrap();
    let before = site.entry("shop").clone();
    site.swap("shop", &Task::Swap("next".into()));

    let [shop, next] = ["shop", "next"].map(|name| site.entry(name));
    assert_eq!((shop.home(), shop.libraries_name("shop"), shop.is_pinned()), (17, "next", false));
    assert_eq!((next.home(), next.libraries_name("next"), next.is_pinned()), (16, "shop", true));
    assert_eq!((shop.is_closed, next.is_closed), (false, true));
    assert_eq!((&shop.passwords, shop.kind), (&before.passwords, before.kind));
    assert!(shop.id > before.id && shop.identity() == before.id);

    // A new application with the old name must not get the libraries that `shop` now has.
    site.settings.applications.remove("next");
    site.add("next", Kind::Store);
    assert!(site.entry("next").libraries_name("next").starts_with("next."));
}

#[test]
fn a_repeated_command_fences_the_earlier_one_and_never_swaps_twice_r160() {
    let mut site = Site::new();
    let first = site.begin("shop", &rewind(5)).unwrap();
    let sibling_id = site.entry("shop-before").id;
    assert!(matches!(site.begin("shop", &rewind(6)), Err(Error::Busy { .. })));
    let second = site.begin("shop", &rewind(5)).unwrap();
    assert!(id_to_enter(&mut site.settings, "shop-before", Some(sibling_id)).is_err());
    assert!(id_to_enter(&mut site.settings, "shop-before", None).is_err());
    assert_eq!(site.run(Closing::swap("shop", first.id)), Err(Error::TakenOver("shop".into())));
    assert_eq!(site.end("shop", &first), Err(Error::TakenOver("shop".into())));

    for _ in 0..2 {
        site.run(Closing::swap("shop", second.id)).unwrap();
    }
    let third = site.begin("shop", &rewind(5)).unwrap();
    assert_eq!(steps(&third), [Step::End]);
    site.end("shop", &third).unwrap();
    assert_eq!([site.entry("shop").home(), site.entry("shop-before").home()], [18, 16]);
    assert_eq!(site.entry("shop-before").stage, Stage::Ready);
}

#[test]
fn a_sibling_is_never_overwritten_and_its_name_always_fits_r159() {
    let mut site = Site::new();
    site.swap("shop", &rewind(5));
    site.swap("shop", &rewind(5));
    assert_eq!([site.entry("shop-before").home(), site.entry("shop-before-2").home()], [16, 18]);
    assert_eq!(crate::check_name(&sibling_name(&"a".repeat(NAME_LEN_MAX), 12)), Ok(()));
}

#[test]
fn opening_an_application_abandons_its_task_and_removes_its_unfinished_sibling_r160() {
    let mut site = Site::new();
    let work = site.begin("shop", &Task::Reshape { is_pinned: false }).unwrap();
    site.run(Closing::close("shop", Some(work.id))).unwrap();
    assert!(site.settings.is_temporary("shop-before") && !site.settings.is_temporary("shop"));
    assert!(site.change(|it, facts| open(it, "shop-before", facts.new_id)).is_err());
    assert!(site.change(|it, facts| Removal::begin(it, "shop", facts.new_id).map(drop)).is_err());

    site.change(|settings, facts| open(settings, "shop", facts.new_id)).unwrap();
    assert_eq!((site.entry("shop").home(), site.entry("shop").is_closed), (16, false));
    assert_eq!(site.entry("shop-before").stage, Stage::Removing);
    assert!(site.run(Closing::swap("shop", work.id)).is_err());
}

#[test]
fn a_copy_is_not_swapped_in_after_its_application_was_open_again_r159() {
    let mut site = Site::new();
    let work = site.begin("shop", &Task::Reshape { is_pinned: false }).unwrap();
    site.run(Closing::close("shop", Some(work.id))).unwrap();
    let mut swap = Closing::swap("shop", work.id);
    site.change(|settings, facts| swap.apply(ClosingChange::Undo, settings, facts)).unwrap();
    assert!(!site.entry("shop").is_closed);
    assert_eq!(site.run(swap), Err(Error::TakenOver("shop".into())));
}

#[test]
fn a_restore_needs_an_application_that_is_empty_after_its_closing_r162() {
    let mut site = Site::new();
    let task = Task::Restore(RestorePoint::default());
    let work = site.begin("shop", &task).unwrap();
    site.filled = vec![16];
    assert_eq!(
        site.run(Closing::close("shop", Some(work.id))),
        Err(Error::NotEmpty("shop".into()))
    );

    site.filled.clear();
    site.run(Closing::close("shop", Some(work.id))).unwrap();
    site.filled = vec![16];
    let work = site.begin("shop", &task).unwrap();
    site.run(Closing::close("shop", Some(work.id))).unwrap();
    assert!(site.entry("shop").is_closed);
    site.end("shop", &work).unwrap();
    assert!(!site.entry("shop").is_closed);
}

#[test]
fn a_new_application_does_not_inherit_the_sibling_of_a_removed_namesake_r126() {
    let mut site = Site::new();
    site.swap("shop", &rewind(5));
    assert_eq!(site.entry("shop-before").sibling_of.as_deref(), Some("shop"));
    site.change(|it, facts| Removal::begin(it, "shop", facts.new_id)?.finish(it)).unwrap();
    let sibling = site.entry("shop-before");
    assert!(sibling.sibling_of.is_none() && sibling.is_closed);
}

#[test]
fn a_rewind_in_place_outlives_a_closing_that_fails_r185() {
    let mut site = Site::new();
    site.run(Closing::close("shop", None)).unwrap();
    let options = "--map-db 0:0 --set-aside today.backup".to_owned();
    let work = site
        .begin("shop", &Task::Restore(RestorePoint { options, ..RestorePoint::default() }))
        .unwrap();
    let mut closing = Closing::close("shop", Some(work.id));
    site.change(|settings, facts| closing.apply(ClosingChange::Undo, settings, facts)).unwrap();
    assert!(site.entry("shop").work.as_ref().is_some_and(Work::may_lack_keys));
    assert!(site.entry("shop").is_closed);
}

#[test]
fn a_failed_closing_reopens_the_application_unless_another_closing_succeeded_r157() {
    use ClosingChange::{Close, Fence, Undo};
    // Each case lists the changes of the failing closing, and the change before which the other
    // closing runs.
    for (changes, other_at) in [
        (&[Close, Undo][..], None),
        (&[Close, Fence, Undo], None),
        (&[Close, Undo], Some(0)),
        (&[Close, Undo], Some(1)),
        (&[Close, Fence, Undo], Some(1)),
        (&[Close, Fence, Undo], Some(2)),
    ] {
        let mut site = Site::new();
        let mut failing = Closing::close("shop", None);
        for (index, change) in changes.iter().enumerate() {
            if other_at == Some(index) {
                site.run(Closing::close("shop", None)).unwrap();
            }
            site.change(|settings, facts| failing.apply(*change, settings, facts)).unwrap();
        }
        assert_eq!(site.entry("shop").is_closed, other_at.is_some(), "{changes:?} {other_at:?}");
    }
}

#[test]
fn a_sibling_is_short_only_while_databases_are_scarce_r185() {
    for (neighbour_count, sibling_count) in [(14, 8), (15, 2)] {
        let mut site = Site::new();
        site.add_with("wide", Kind::Store, 8);
        site.add_with("other", Kind::Store, neighbour_count);
        site.filled = vec![19];
        site.begin("wide", &rewind(5)).unwrap();
        assert_eq!(site.entry("wide-before").databases.len(), sibling_count);
    }
}

#[test]
fn an_application_keeps_its_further_databases_through_a_rewind_and_the_swap_back_r185() {
    let mut site = Site::crowded();
    let before = site.entry("wide").databases.clone();
    site.swap("wide", &rewind(5));
    assert_eq!(site.entry("wide").databases, [&[50], &before[1..]].concat());
    assert_eq!(site.entry("wide-before").databases, [18]);
    site.swap("wide-before", &Task::Swap("wide".into()));
    assert_eq!(site.entry("wide").databases, before);
}

#[test]
fn late_keys_in_an_extra_database_are_swapped_out_by_a_rewind_but_not_a_reshape_r185() {
    for (task, first, set_aside) in [
        (rewind(5), [50, 51, 52, 21], &[18, 19, 20][..]),
        (Task::Reshape { is_pinned: true }, [50, 19, 20, 21], &[18]),
    ] {
        let mut site = Site::crowded();
        let work = site.begin("wide", &task).unwrap();
        site.filled = vec![20];
        site.run(Closing::swap("wide", work.id)).unwrap();
        assert_eq!(site.entry("wide").databases[..4], first);
        assert_eq!(site.entry("wide-before").databases, set_aside);
    }

    let mut site = Site::crowded();
    let work = site.begin("wide", &rewind(5)).unwrap();
    site.filled = vec![33];
    let refusal = Error::NoFreeDatabases { free_count: 13, needed_count: 15 };
    assert_eq!(site.run(Closing::swap("wide", work.id)), Err(refusal));
}
