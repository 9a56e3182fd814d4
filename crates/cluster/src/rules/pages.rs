//! Pages: a collection's pages change only together with its head record, so the head stands for
//! all of them (R52, R53).

use record_names::{is_page, key_in};

/// Returns whether a transaction must lock a record or check its version. A page needs neither: it
/// is read only through its head, whose lock or version covers it (R53).
pub(crate) fn stands_for_itself(name: &[u8]) -> bool {
    !is_page(name)
}

/// Returns whether permits must be withdrawn while this record is published with others, because a
/// reader could see one without the other (R25, R53).
pub(crate) fn is_read_by_permit(name: &[u8]) -> bool {
    key_in(name).is_some() || is_page(name) && !mutant!("pages published under a permit")
}
