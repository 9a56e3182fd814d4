//! The sparse encoding: runs of registers with equal values.
//!
//! | bits | run |
//! |---|---|
//! | `00nnnnnn` | n + 1 zeros |
//! | `01nnnnnn nnnnnnnn` | n + 1 zeros |
//! | `1vvvvvnn` | n + 1 times the value v + 1 |
//!
//! A sequence of equal registers can be split into runs in several ways. A change splits and joins
//! runs where Redis does, so the same commands give the same bytes.

use super::{HEADER_LEN, REGISTER_COUNT};

/// The maximum size of a sparse value in bytes, including its header: Redis's default.
const LEN_MAX: usize = 3000;

/// The limits that the bits of a run impose on its value and its length.
const VALUE_MAX: u8 = 32;
const VALUE_COUNT_MAX: usize = 4;
const SHORT_ZERO_COUNT_MAX: usize = 64;

/// How many times a change tries to join two runs. It begins with the run before the changed one.
const JOIN_TRY_COUNT: usize = 5;

/// The error when a change needs the dense encoding.
pub(super) struct Full;

/// Runs that cover all registers, in order.
pub(super) struct Sparse {
    runs: Vec<Run>,
    /// The encoded size of the runs in bytes.
    len: usize,
}

/// A run of equal registers, from `start` up to but excluding `end`.
#[derive(Clone, Copy)]
struct Run {
    start: usize,
    end: usize,
    value: u8,
}

impl Run {
    fn byte_len(&self) -> usize {
        if self.end - self.start > SHORT_ZERO_COUNT_MAX { 2 } else { 1 }
    }
}

impl Sparse {
    pub(super) fn new() -> Self {
        Self::of(vec![Run { start: 0, end: REGISTER_COUNT, value: 0 }])
    }

    fn of(runs: Vec<Run>) -> Self {
        Self { len: runs.iter().map(Run::byte_len).sum(), runs }
    }

    /// Returns the runs in these bytes, if they cover exactly all registers.
    pub(super) fn parse(mut bytes: &[u8]) -> Option<Self> {
        let mut runs = Vec::with_capacity(bytes.len().min(REGISTER_COUNT));
        let mut start = 0;
        while start < REGISTER_COUNT {
            let (value, more_count) = match *bytes.split_off_first()? {
                byte @ ..0x40 => (0, byte.into()),
                byte @ 0x40..0x80 => {
                    (0, u16::from_be_bytes([byte & 0x3f, *bytes.split_off_first()?]))
                }
                byte => ((byte >> 2 & 0x1f) + 1, (byte & 3).into()),
            };
            let end = start + usize::from(more_count) + 1;
            runs.push(Run { start, end, value });
            start = end;
        }
        (start == REGISTER_COUNT && bytes.is_empty()).then(|| Self::of(runs))
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.len);
        for run in &self.runs {
            let [.., high, low] = (run.end - run.start - 1).to_be_bytes();
            match run.value {
                0 if run.byte_len() == 1 => bytes.push(low),
                0 => bytes.extend([0x40 | high, low]),
                value => bytes.push(0x80 | (value - 1) << 2 | low),
            }
        }
        bytes
    }

    /// Returns the index and the value of each register that is not zero.
    pub(super) fn used_registers(&self) -> impl Iterator<Item = (usize, u8)> {
        let used = self.runs.iter().filter(|run| run.value > 0);
        used.flat_map(|run| (run.start..run.end).map(|index| (index, run.value)))
    }

    /// Raises a register to `value`, and returns whether it was lower.
    pub(super) fn raise(&mut self, index: usize, value: u8) -> Result<bool, Full> {
        let position = self.runs.partition_point(|run| run.end <= index);
        let Some(&old) = self.runs.get(position) else {
            unreachable!("the runs cover all registers")
        };
        if old.value >= value {
            return Ok(false);
        }
        let raised = Run { start: index, end: index + 1, value };
        let parts = [Run { end: raised.start, ..old }, raised, Run { start: raised.end, ..old }];
        let parts = parts.iter().filter(|run| run.start < run.end);
        let len = self.len - old.byte_len() + parts.clone().map(Run::byte_len).sum::<usize>();
        if value > VALUE_MAX || len > self.len && HEADER_LEN + len > LEN_MAX {
            return Err(Full);
        }
        self.runs.splice(position..=position, parts.copied());
        self.len = len;
        self.join_from(position.saturating_sub(1));
        Ok(true)
    }

    fn join_from(&mut self, mut position: usize) {
        for _ in 0..JOIN_TRY_COUNT {
            let Some([run, next, ..]) = self.runs.get_mut(position..) else { return };
            if run.value > 0 && run.value == next.value && next.end - run.start <= VALUE_COUNT_MAX {
                run.end = next.end;
                self.runs.remove(position + 1);
                self.len -= 1;
            } else {
                position += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_register_holds_values_up_to_its_limit() {
        let mut sparse = Sparse::new();
        assert!(sparse.raise(0, VALUE_MAX).is_ok());
        assert!(sparse.raise(0, VALUE_MAX + 1).is_err());
        assert_eq!(sparse.to_bytes(), b"\xfc\x7f\xfe");
    }
}
