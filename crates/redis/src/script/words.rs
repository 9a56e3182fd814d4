//! The words of a command that a script calls. `packed_call.c` packs the first words into one
//! string.

use mlua::{BorrowedBytes, MultiValue, Value};
use resp::Arg;

use crate::base::digits;

/// The arguments of `redis.call` and related functions.
pub(super) struct Words<'w> {
    /// The first words, each prefixed with its length.
    packed: &'w [u8],
    /// The other arguments. `None` stands for one that is neither a string nor a number.
    rest: Vec<Option<Word>>,
}

enum Word {
    Text(BorrowedBytes),
    Number(String),
}

impl Word {
    fn of(value: &Value) -> Option<Self> {
        match value {
            Value::String(text) => Some(Self::Text(text.as_bytes())),
            #[allow(clippy::cast_precision_loss, reason = "it was a float")]
            Value::Integer(number) => Some(Self::Number(digits::shortest(*number as f64))),
            Value::Number(number) => Some(Self::Number(digits::shortest(*number))),
            _ => None,
        }
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Self::Text(bytes) => bytes,
            Self::Number(digits) => digits.as_bytes(),
        }
    }
}

impl<'w> Words<'w> {
    #[inline]
    pub(super) fn new(packed: &'w [u8], rest: &MultiValue) -> Self {
        Self { packed, rest: rest.iter().map(Word::of).collect() }
    }

    /// Returns the approximate total length of the words.
    pub(super) fn len(&self) -> usize {
        self.packed.len() + self.rest.iter().flatten().map(|word| word.bytes().len()).sum::<usize>()
    }

    /// Fills the empty vector `args` with the words; `None` unless all are strings or numbers.
    pub(super) fn to_args<'a>(&'a self, mut args: Vec<Arg<'a>>) -> Option<Vec<Arg<'a>>> {
        let mut packed = self.packed;
        while let Some((len, rest)) = packed.split_first_chunk() {
            let (word, rest) = rest.split_at(u16::from_le_bytes(*len).into());
            args.push(word.into());
            packed = rest;
        }
        for word in &self.rest {
            args.push(word.as_ref()?.bytes().into());
        }
        Some(args)
    }
}

/// Returns an empty vector that reuses the allocation of `args`, for the words of another command.
pub(super) fn recycle(mut args: Vec<Arg<'_>>) -> Vec<Arg<'static>> {
    args.clear();
    args.into_iter().map(|_| unreachable!("there is none")).collect()
}
