//! Hashes elements to registers, and estimates a count from the registers.
//!
//! The estimator is Otmar Ertl's improved raw estimator, which needs no table of biases. With
//! 16,384 registers its standard error is 0.81 %.

use super::{INDEX_BIT_COUNT, REGISTER_COUNT, REGISTER_MASK, Registers};

/// The bits of a hash whose trailing zeros are counted.
const RANK_BIT_COUNT: usize = 64 - INDEX_BIT_COUNT;

/// Redis's seed.
const SEED: u64 = 0xadc8_3b19;

/// Returns the index of an element's register, and the value to which the element raises that
/// register.
#[allow(clippy::cast_possible_truncation, reason = "both numbers are small")]
pub(super) fn register_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur_hash_64a(element);
    let zero_count = (hash >> INDEX_BIT_COUNT | 1 << RANK_BIT_COUNT).trailing_zeros();
    (hash as usize % REGISTER_COUNT, zero_count as u8 + 1)
}

fn murmur_hash_64a(bytes: &[u8]) -> u64 {
    let multiply = |word: u64| word.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let fold = |word: u64| word ^ word >> 47;
    let (words, tail) = bytes.as_chunks();
    let mut hash = SEED ^ multiply(bytes.len() as u64);
    for word in words {
        hash = multiply(hash ^ multiply(fold(multiply(u64::from_le_bytes(*word)))));
    }
    if !tail.is_empty() {
        hash = multiply(hash ^ tail.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)));
    }
    fold(multiply(fold(hash)))
}

/// Returns the estimated number of distinct elements that produced these registers.
#[allow(clippy::cast_possible_truncation, reason = "it saturates")]
pub fn estimate(registers: &Registers) -> i64 {
    let mut histogram = [0_u32; REGISTER_MASK as usize + 1];
    for value in registers {
        if let Some(count) = histogram.get_mut(usize::from(*value)) {
            *count += 1;
        }
    }
    let count_of = |value: usize| histogram.get(value).copied().map_or(0.0, f64::from);
    let all = REGISTER_COUNT as f64;
    let saturated = all * tau(1.0 - count_of(RANK_BIT_COUNT + 1) / all);
    let used = (1..=RANK_BIT_COUNT).rfold(saturated, |sum, value| (sum + count_of(value)) / 2.0);
    let unused = all * sigma(count_of(0) / all);
    (std::f64::consts::LOG2_E / 2.0 * all * all / (used + unused)).round() as i64
}

/// The correction for registers that are zero: x + Σ x^(2^k) · 2^(k-1), for k from 1 on.
fn sigma(share: f64) -> f64 {
    let mut power = share;
    series(share, |k| {
        power *= power;
        power * 2_f64.powi(k - 1)
    })
}

/// The correction for saturated registers: (1 - x - Σ (1 - x^(2^-k))² · 2^-k) / 3.
fn tau(share: f64) -> f64 {
    let mut root = share;
    let sum = series(1.0 - share, |k| {
        root = root.sqrt();
        -(1.0 - root).powi(2) * 0.5_f64.powi(k)
    });
    sum / 3.0
}

/// Adds terms to `sum` until they no longer change it. So the loop also ends if the sum becomes
/// infinite.
fn series(mut sum: f64, mut term: impl FnMut(i32) -> f64) -> f64 {
    for k in 1..=f64::MAX_EXP {
        let next = sum + term(k);
        if next == sum {
            break;
        }
        sum = next;
    }
    sum
}
