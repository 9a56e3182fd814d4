//! Keeps the memory of a list whose items borrow from input that is gone.

/// Returns an empty list with the memory of `list`. `T` and `U` differ only in their lifetimes.
pub(crate) fn recycle<T, U>(mut list: Vec<T>) -> Vec<U> {
    list.clear();
    list.into_iter().map(|_| unreachable!("there is none")).collect()
}
