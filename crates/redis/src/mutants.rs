//! Planted defects: each breaks a rule on purpose, to prove that the simulator finds it.
//!
//! Only tests ask for the feature `mutants`. Without it `mutant!` is false, and the compiler removes the
//! defect. Their names are in `cluster::COLLECTION_MUTANTS`.

macro_rules! mutant {
    ($name:literal) => {
        $crate::mutants::is_planted($name)
    };
}

/// Tells which defects are planted. The simulator sets it.
#[cfg(feature = "mutants")]
#[doc(hidden)]
pub static IS_PLANTED: std::sync::OnceLock<fn(&'static str) -> bool> = std::sync::OnceLock::new();

#[cfg(feature = "mutants")]
pub(crate) fn is_planted(name: &'static str) -> bool {
    IS_PLANTED.get().is_some_and(|is_planted| is_planted(name))
}

#[cfg(not(feature = "mutants"))]
pub(crate) const fn is_planted(_: &str) -> bool {
    false
}
