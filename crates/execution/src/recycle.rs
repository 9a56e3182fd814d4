//! Reuses the allocation of a list whose items borrowed from input that is now gone.

/// Returns an empty list that reuses the allocation of `list`. `T` and `U` must differ only in
/// their lifetimes.
pub(crate) fn recycle<T, U>(mut list: Vec<T>) -> Vec<U> {
    list.clear();
    list.into_iter().map(|_| unreachable!("there is none")).collect()
}
