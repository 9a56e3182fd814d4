//! Checks expiring values. Each is put once, by one client, and is never deleted.
//!
//! | violation | when |
//! |---|---|
//! | phantom, wrong | the key is present although its put was never executed; or it has another value |
//! | lost | the key is absent before its expiry, although its put was acknowledged or its value was seen earlier |
//! | unexpired | a read that was called after the expiry finds the key |
//! | resurrected | the key is present although an earlier read saw that it was gone |
//!
//! An expiry is a wall-clock time. This checker takes all clocks to be the history's clock. The
//! search in `linear` does not model a register that depends on a clock.

use super::OfKey;
use crate::check::history::{Kind, Operation, Status};

/// Checks one key.
pub fn check(operations: &OfKey<'_>) -> Result<(), String> {
    let mut puts = operations.iter().filter(|o| o.op == Kind::Put);
    let (put, second) = (puts.next().copied(), puts.next());
    if second.is_some() {
        return Err("a key that was to be written once was written twice".to_owned());
    }
    let is_read = |o: &&&Operation| o.op == Kind::Get && o.status == Status::Ok;
    let reads: Vec<&Operation> = operations.iter().filter(is_read).copied().collect();
    for read in &reads {
        let was_there = |at: &Operation| {
            put.is_some_and(|put| put.status == Status::Ok && put.is_before(at))
                || reads.iter().any(|earlier| earlier.value.is_some() && earlier.is_before(at))
        };
        match &read.value {
            Some(_) => {
                check_found(read, put)?;
                let mut gone = reads.iter().filter(|earlier| earlier.value.is_none());
                if gone.any(|earlier| earlier.is_before(read) && was_there(earlier)) {
                    return Err(format!("resurrected: it was gone before: {read}"));
                }
            }
            None => {
                let ends = put.and_then(|put| put.ends).unwrap_or(u64::MAX);
                if was_there(read) && read.ret.is_some_and(|ret| ret < ends) {
                    return Err(format!("lost: it has not ended yet: {read}"));
                }
            }
        }
    }
    Ok(())
}

fn check_found(read: &Operation, put: Option<&Operation>) -> Result<(), String> {
    let Some(put) = put.filter(|put| put.status != Status::Fail && !read.is_before(put)) else {
        return Err(format!("phantom: no put of it was carried out: {read}"));
    };
    if read.value != put.value {
        return Err(format!("wrong: another value than was put: {read}"));
    }
    match put.ends.is_some_and(|ends| ends <= read.call) {
        true => Err(format!("unexpired: it ended before it was asked for: {read}")),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::parse;
    use super::*;

    /// Returns the checker's verdict on `reads`, after a put that runs from time 1 to 2 and whose
    /// value expires at 50.
    fn verdict(reads: &str) -> Result<(), String> {
        let history = parse(&format!("0 m0-0 put a 1 2 ok stored 1.1\n{reads}"));
        let mut operations = history.operations().to_vec();
        operations[0].ends = Some(50);
        check(&operations.iter().collect())
    }

    #[test]
    fn a_value_is_present_until_it_expires_and_absent_afterwards() {
        assert_eq!(
            verdict("1 m0-0 get a 10 49 ok found 1.1\n1 m0-0 get - 50 60 ok absent -"),
            Ok(())
        );
        assert_eq!(verdict("1 m0-0 get a 49 70 ok found 1.1"), Ok(()));
        assert_eq!(verdict("1 m0-0 get - 49 50 ok absent -"), Ok(()));
    }

    #[test]
    fn each_kind_of_violation_is_reported_by_name() {
        let cases = [
            ("1 m0-0 get - 10 49 ok absent -", "lost"),
            ("1 m0-0 get a 50 60 ok found 1.1", "unexpired"),
            ("1 m0-0 get b 10 20 ok found 1.1", "wrong"),
            ("1 m0-0 get - 40 51 ok absent -\n1 m0-0 get a 49 60 ok found 1.1", ""),
            ("1 m0-0 get - 30 48 ok absent -\n1 m0-0 get a 49 60 ok found 1.1", "lost"),
        ];
        for (reads, word) in cases {
            let verdict = verdict(reads);
            assert!(verdict.is_ok() == word.is_empty(), "{reads}: {verdict:?}");
            assert!(verdict.err().is_none_or(|text| text.starts_with(word)), "{reads}");
        }
    }
}
