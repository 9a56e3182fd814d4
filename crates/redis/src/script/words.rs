//! The words of a command that a script gives. `packed_call.c` has packed the first ones.

use mlua::{BorrowedBytes, MultiValue, Value};
use resp::Arg;

use crate::base::digits;

/// The arguments of `redis.call` and its like.
pub(super) struct Words<'w> {
    /// The first words, each behind its length.
    packed: &'w [u8],
    /// The other arguments, or `None` for one that is neither a text nor a number.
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

    /// Returns about the bytes of all words.
    pub(super) fn len(&self) -> usize {
        self.packed.len() + self.rest.iter().flatten().map(|word| word.bytes().len()).sum::<usize>()
    }

    /// Returns the words in the empty list `args`, if all are texts or numbers.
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

/// Returns an empty list with the memory of `args`, for the words of another command.
pub(super) fn recycle(mut args: Vec<Arg<'_>>) -> Vec<Arg<'static>> {
    args.clear();
    args.into_iter().map(|_| unreachable!("there is none")).collect()
}
