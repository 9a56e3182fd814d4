//! Planted defects: each breaks one rule on purpose, to prove that a test notices.
//!
//! [`mutant!`] stands where the defect would be. It is true in a thread that has planted that name,
//! so tests can run side by side. The names are listed in the `mutants.rs` of `bitcask` and `cluster`.

use std::cell::Cell;

thread_local! {
    static PLANTED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Returns whether this thread has planted the defect. Unless the calling crate is built with its
/// feature `mutants`, which only tests use, it is false and the compiler removes the defect.
#[macro_export]
macro_rules! mutant {
    ($name:literal) => {
        (cfg!(feature = "mutants") && $crate::is_planted($name))
    };
}

/// Returns whether this thread has planted the defect.
#[must_use]
#[inline]
pub fn is_planted(name: &'static str) -> bool {
    PLANTED.get() == Some(name)
}

/// A defect that is active in this thread until this value is dropped.
#[derive(Debug)]
pub struct Planted(());

impl Planted {
    /// Plants a defect.
    ///
    /// # Panics
    /// If `name` is not among the `known` ones.
    #[must_use]
    pub fn new<'a>(name: &'static str, known: impl IntoIterator<Item = &'a str>) -> Self {
        assert!(known.into_iter().any(|known| known == name), "no mutant {name:?}");
        PLANTED.set(Some(name));
        Self(())
    }
}

impl Drop for Planted {
    fn drop(&mut self) {
        PLANTED.set(None);
    }
}
