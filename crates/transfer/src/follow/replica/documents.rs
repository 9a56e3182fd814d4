//! Translates the replicated JSON writes that would have a different effect in Ringcask than at the
//! source.
//!
//! | write | at the source | at the target |
//! |---|---|---|
//! | `JSON.DEL` of the root's last child | leaves an empty document, before Redis 8 | stores an empty document too |
//! | an index before an array's start, as in `$[-5]` | names the first element | is refused, which stops the migration |

use json::{Cost, Path};

use crate::writer::batches::Command;

/// Deletes the value at a path (ARGV 1). If that empties the document, keeps the empty document and
/// its expiry.
const DELETE_INSIDE: &[u8] = b"local key = KEYS[1] \
    local kind = redis.call('JSON.TYPE', key) \
    local at = redis.call('PEXPIRETIME', key) \
    redis.call('JSON.DEL', key, ARGV[1]) \
    if kind and redis.call('EXISTS', key) == 0 then \
      redis.call('JSON.SET', key, '$', kind == 'array' and '[]' or '{}') \
      if at > 0 then redis.call('PEXPIREAT', key, at) end \
    end";

/// Fails if an array at a path (ARGV 1) is not empty, but is shorter than a count (ARGV 2).
const CHECK_LENGTHS: &[u8] = b"if redis.call('EXISTS', KEYS[1]) == 0 then return end \
    for _, count in ipairs(redis.call('JSON.ARRLEN', KEYS[1], ARGV[1])) do \
      if count and count > 0 and count < tonumber(ARGV[2]) then \
        return redis.error_reply('ERR the index -' .. ARGV[2] .. ' lies before the start of an array, ' \
          .. 'where Redis takes the first element and Ringcask none') \
      end \
    end";

/// What the source does with a document whose last child is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EmptyDocuments {
    Stay,
    /// The source deletes the document, as Ringcask does.
    AreDeleted,
}

/// Returns commands that either reproduce the effect of a `JSON.*` command or fail at the target.
pub(super) fn translate(command: Command, empty_documents: EmptyDocuments) -> Vec<Command> {
    let eval = |script: &[u8], key: &[u8], args: &[&[u8]]| {
        Command::new(command.database, &[&[b"EVAL", script, b"1", key], args].concat())
    };
    let args = command.words.get(1..).unwrap_or_default();
    let write_count = if command.is("JSON.MSET") { usize::MAX } else { 1 };
    let mut commands = Vec::new();
    for write in args.chunks(3).take(write_count) {
        let [key, path, ..] = write else { continue };
        for (arrays, count) in counts_from_end(&String::from_utf8_lossy(path)) {
            let count = count.to_string();
            commands.push(eval(CHECK_LENGTHS, key, &[arrays.as_bytes(), count.as_bytes()]));
        }
    }
    let is_delete = command.is("JSON.DEL") || command.is("JSON.FORGET");
    match args {
        [key, path] if is_delete && empty_documents == EmptyDocuments::Stay && !is_root(path) => {
            commands.push(eval(DELETE_INSIDE, key, &[path]));
        }
        _ => commands.push(command),
    }
    commands
}

fn is_root(path: &[u8]) -> bool {
    Path::parse(path, &mut Cost::default()).is_ok_and(|path| path.is_root())
}

/// Finds each array index below -1 in `path`. For each, returns a path to the arrays that the index
/// may apply to, and the index's absolute value. Slice bounds are skipped, because they mean the
/// same in Redis and Ringcask.
fn counts_from_end(path: &str) -> Vec<(String, u64)> {
    let mut found = Vec::new();
    let mut open_brackets = Vec::new();
    let mut quote = None;
    let mut signs = path.char_indices();
    while let Some((at, sign)) = signs.next() {
        match (quote, sign) {
            (Some(_), '\\') => drop(signs.next()),
            (Some(open), _) if open == sign => quote = None,
            (None, '"' | '\'') => quote = Some(sign),
            (None, '[') => open_brackets.push(at),
            (None, ']') => drop(open_brackets.pop()),
            _ => {}
        }
        if quote.is_some() || !matches!(sign, '[' | ',') {
            continue;
        }
        let selector = path.split_at(at + 1).1.split([',', ']']).next().unwrap_or_default();
        let Some(Ok(count @ 2..)) = selector.trim().strip_prefix('-').map(str::parse) else {
            continue;
        };
        // Within a filter, the index may apply to any array of the document.
        let before = if let [start] = open_brackets[..] { path.split_at(start).0 } else { "$.." };
        found.extend(arrays_at(before).into_iter().map(|arrays| (arrays, count)));
    }
    found
}

/// Returns `$` paths to the values that a bracket after the prefix `before` applies to.
fn arrays_at(before: &str) -> Vec<String> {
    let before = match before.as_bytes() {
        [b'$'] | [b'$', b'.' | b'[', ..] => before.to_owned(),
        [] | [b'.' | b'[', ..] => format!("${before}"),
        _ => format!("$.{before}"),
    };
    match before.strip_suffix("..") {
        Some(start) => vec![start.to_owned(), format!("{before}*")],
        None => vec![before.trim_end_matches('.').to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_negative_index_that_may_be_out_of_range_is_found_with_its_arrays() {
        for (path, expected) in [
            ("$[-5]", "$ 5"),
            ("[-2]", "$ 2"),
            ("a.[-2]", "$.a 2"),
            (".a[0, -3 ].b[-4]", "$.a 3,$.a[0, -3 ].b 4"),
            ("$.a..[-2]", "$.a 2,$.a..* 2"),
            ("$.a[?(@.b[-2] == 1)]", "$ 2,$..* 2"),
            (r#"$['\'[-2]']["é"][-3]"#, r#"$['\'[-2]']["é"] 3"#),
            ("$[-1][-5:][:-5].a-2[?(@.b > -3)]", ""),
        ] {
            let found = counts_from_end(path).into_iter().map(|(at, it)| format!("{at} {it}"));
            assert_eq!(found.collect::<Vec<_>>().join(","), expected, "{path}");
        }
    }
}
