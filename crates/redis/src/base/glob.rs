//! Matches glob patterns such as `user:*`, as Redis does.

/// Returns whether `text` matches `pattern`. `*` matches any bytes, `?` one byte, and `[a-c]` or
/// `[^a-c]` one byte of a class. `\` escapes the next byte.
///
/// The running time is at most the product of both lengths, because a mismatch backtracks only to
/// the last `*`.
pub(crate) fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut pattern, mut text) = (pattern, text);
    // The backtracking point: the pattern after the last star, and the text to match it against.
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            if rest.is_empty() {
                return true;
            }
            pattern = rest;
            retry = Some((rest, text));
            continue;
        }
        match (text.split_first(), match_one(pattern, text.first().copied())) {
            (None, _) if pattern.is_empty() => return true,
            (Some((_, text_rest)), Some(pattern_rest)) => {
                (pattern, text) = (pattern_rest, text_rest)
            }
            _ => {
                let Some((after_star, [_, tried_next @ ..])) = retry else { return false };
                (pattern, text) = (after_star, tried_next);
                retry = Some((after_star, tried_next));
            }
        }
    }
}

/// Maximum length of a needle. A longer needle would rule out hardly any more texts.
const NEEDLE_LEN_MAX: usize = 64;

/// Returns a *needle*: a substring that occurs in every text that matches `pattern`. A substring
/// search takes linear time for any pattern, so other servers can run it under a lock.
pub(crate) fn needle_of(pattern: &[u8]) -> &[u8] {
    let plain = pattern.split(|byte| matches!(byte, b'[' | b'\\')).next().unwrap_or_default();
    let literals = plain.split(|byte| matches!(byte, b'*' | b'?'));
    let longest = literals.max_by_key(|literal| literal.len()).unwrap_or_default();
    // Take the end of the literal, because keys tend to share prefixes.
    longest.split_at(longest.len().saturating_sub(NEEDLE_LEN_MAX)).1
}

/// Matches one byte against the start of the pattern. Returns the rest of the pattern on a match.
fn match_one(pattern: &[u8], byte: Option<u8>) -> Option<&[u8]> {
    let byte = byte?;
    match pattern {
        [b'?', rest @ ..] => Some(rest),
        [b'[', rest @ ..] => match_class(rest, byte),
        [b'\\', escaped, rest @ ..] => (*escaped == byte).then_some(rest),
        [first, rest @ ..] => (*first == byte).then_some(rest),
        [] => None,
    }
}

/// Matches one byte against the character class that follows `[`. A class without `]` extends to
/// the end of the pattern.
fn match_class(class: &[u8], byte: u8) -> Option<&[u8]> {
    let (is_negated, mut class) = match class {
        [b'^', rest @ ..] => (true, rest),
        _ => (false, class),
    };
    let mut is_in = false;
    let rest = loop {
        class = match class {
            [] => break class,
            [b']', rest @ ..] => break rest,
            [b'\\', escaped, rest @ ..] => {
                is_in |= *escaped == byte;
                rest
            }
            [from, b'-', to, rest @ ..] => {
                is_in |= (*from.min(to)..=*from.max(to)).contains(&byte);
                rest
            }
            [one, rest @ ..] => {
                is_in |= *one == byte;
                rest
            }
        };
    };
    (is_in != is_negated).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, text, is_match) in [
            ("*", "", true),
            ("", "", true),
            ("", "a", false),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*llo", "heeeello", true),
            ("h[ae]llo", "hallo", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[a-b]llo", "hbllo", true),
            ("h[b-a]llo", "hallo", true),
            ("a\\*b", "a*b", true),
            ("a\\*b", "axb", false),
            ("*ab*ab", "abxxabab", true),
            ("*ab*abc", "abxxabab", false),
            ("a*", "b", false),
            ("[a", "a", true),
        ] {
            let found = matches(pattern.as_bytes(), text.as_bytes());
            assert_eq!(found, is_match, "{pattern} {text}");
        }
    }

    #[test]
    fn every_text_that_matches_a_pattern_contains_its_needle() {
        assert_eq!(needle_of(b"user:*:sessions[ab]and more than that"), b":sessions");
        assert_eq!(needle_of(&[b'a'; NEEDLE_LEN_MAX + 1]).len(), NEEDLE_LEN_MAX);
        let mut rng = fastrand::Rng::with_seed(1);
        let mut draw =
            || Vec::from_iter((0..rng.usize(..6)).map(|_| b"aab*?[]\\^-"[rng.usize(..10)]));
        for _ in 0..100_000 {
            let [pattern, text] = [draw(), draw()];
            let has_needle = memchr::memmem::find(&text, needle_of(&pattern)).is_some();
            assert!(has_needle || !matches(&pattern, &text), "{pattern:?} {text:?}");
        }
    }

    #[test]
    fn many_stars_take_no_exponential_time() {
        let pattern = b"a*".repeat(1000);
        assert!(!matches(&[&pattern[..], b"b"].concat(), &b"a".repeat(5000)));
    }
}
