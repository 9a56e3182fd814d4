//! Numbers as decimal digits, as Redis reads and writes them.

/// The length of the longest 64-bit decimal number, including its sign.
const LEN_MAX: usize = 20;

/// Parses a 64-bit integer: digits with an optional minus sign, and nothing else. `+1`, `01`, `-0`
/// and ` 1` are rejected.
#[must_use]
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let is_negative = digits.len() < text.len();
    let is_number = match digits {
        [] => false,
        [b'0'] => !is_negative,
        [b'0', ..] => false,
        _ => text.len() <= LEN_MAX,
    };
    if !is_number {
        return None;
    }
    // Accumulate the negated value, because the lowest number has no positive counterpart.
    let negated = digits.iter().try_fold(0_i64, |sum, digit| {
        sum.checked_mul(10)?.checked_sub(char::from(*digit).to_digit(10)?.into())
    })?;
    if is_negative { Some(negated) } else { negated.checked_neg() }
}

/// Appends a number as decimal digits.
#[inline]
pub fn push_decimal(out: &mut Vec<u8>, number: u64) {
    // Take a shortcut for one digit, which is what most counts and many replies have.
    if let Ok(digit @ ..10) = u8::try_from(number) {
        out.push(b'0' + digit);
    } else {
        push_digits(out, number);
    }
}

fn push_digits(out: &mut Vec<u8>, number: u64) {
    let mut digits = [0; LEN_MAX];
    let (mut rest, mut from) = (number, LEN_MAX);
    for (index, digit) in digits.iter_mut().enumerate().rev() {
        *digit = b'0' + u8::try_from(rest % 10).unwrap_or_default();
        rest /= 10;
        from = index;
        if rest == 0 {
            break;
        }
    }
    out.extend_from_slice(digits.split_at(from).1);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_survive_formatting_and_parsing() {
        for number in [0, 7, 10, 102_400, i64::MAX] {
            let mut text = Vec::new();
            push_decimal(&mut text, number.unsigned_abs());
            assert_eq!(text, number.to_string().as_bytes());
            assert_eq!(parse_integer(&text), Some(number));
        }
        assert_eq!(parse_integer(b"-9223372036854775808"), Some(i64::MIN));
        let mut text = Vec::new();
        push_decimal(&mut text, u64::MAX);
        assert_eq!(text, u64::MAX.to_string().as_bytes());
    }

    #[test]
    fn text_that_redis_rejects_as_an_integer_is_rejected() {
        for text in ["", "-", "+1", " 1", "1 ", "01", "-0", "-01", "1.0", "1e3", "0x1"] {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text:?}");
        }
        assert_eq!(parse_integer(b"9223372036854775808"), None);
        assert_eq!(parse_integer(b"00000000000000000000000001"), None);
    }
}
