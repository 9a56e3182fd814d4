//! `LCS`: the longest common subsequence of two strings.

use resp::Writer;

use super::strings::look_at_string;
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::ReadOnly;
use crate::base::flag::Group;
use crate::call::Call;
use crate::command::Run::Keys;
use crate::command::{Command, command};
use crate::run_state::keyspace::Keyspace;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("lcs", -3, &[ReadOnly], (1, 2, 1), Keys(lcs), Group::String.since("7.0.0"), "Returns the longest common subsequence of two values"),
];

/// Maximum product of the two lengths. The algorithm takes that many steps, during which the
/// server's writes wait.
const CELL_COUNT_MAX: usize = 1 << 22;

/// Returns the positions in both values of each byte of the subsequence, the last one first.
fn common(a: &[u8], b: &[u8]) -> Vec<(usize, usize)> {
    // Fills the dynamic-programming table row by row. For each pair of prefixes, `shortens_a`
    // records whether backtracking drops a byte of `a` rather than of `b`.
    let (mut shortens_a, mut lens) = (Vec::with_capacity(a.len() * b.len()), vec![0_u16; b.len()]);
    for x in a {
        let (mut diagonal, mut left) = (0, 0);
        for (y, above) in b.iter().zip(&mut lens) {
            shortens_a.push(*above > left);
            left = if x == y { diagonal + 1 } else { left.max(*above) };
            diagonal = std::mem::replace(above, left);
        }
    }
    let (mut found, mut ends) = (Vec::new(), (a.len(), b.len()));
    while let Some((i, j)) = ends.0.checked_sub(1).zip(ends.1.checked_sub(1)) {
        ends = match shortens_a.get(i * b.len() + j) {
            _ if a.get(i) == b.get(j) => (i, j),
            Some(true) => (i, j + 1),
            _ => (i + 1, j),
        };
        found.extend((ends == (i, j)).then_some(ends));
    }
    found
}

fn lcs(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut read = |index| match look_at_string(call, keyspace, call.arg(index), <[u8]>::to_vec) {
        Err(failure) if failure == Failure::WRONG_TYPE => {
            Err("ERR The specified keys must contain string values".into())
        }
        read => read,
    };
    let (a, b) = (read(1)?, read(2)?);
    let (mut flags, mut len_min, mut index) = ([false; 3], 0, 3);
    while index < call.args.len() {
        let mut named = ["len", "idx", "withmatchlen"].into_iter().zip(&mut flags);
        if let Some((_, flag)) = named.find(|(name, _)| call.is(index, name)) {
            *flag = true;
        } else if call.is_option(index, "minmatchlen") {
            index += 1;
            len_min = call.integer(index)?;
        } else {
            return Err(Failure::SYNTAX);
        }
        index += 1;
    }
    match flags {
        [true, true, _] => {
            return Err("ERR If you want both the length and indexes, please just use IDX.".into());
        }
        _ if a.len().saturating_mul(b.len()) > CELL_COUNT_MAX => {
            let text = "ERR String too long for LCS: the product of the lengths is at most";
            return Err(format!("{text} {CELL_COUNT_MAX}").into());
        }
        [true, ..] => out.integer(count(common(&a, &b).len())),
        [_, true, has_lens] => write_matches(&common(&a, &b), (len_min, has_lens), out),
        _ => out.bulk(
            common(&a, &b).iter().rev().filter_map(|it| a.get(it.0).copied()).collect::<Vec<_>>(),
        ),
    }
    Ok(())
}

fn write_matches(
    common: &[(usize, usize)],
    (len_min, has_lens): (i64, bool),
    out: &mut Writer<'_>,
) {
    let runs = common.chunk_by(|later, (i, j)| *later == (i + 1, j + 1));
    let runs = runs.filter_map(|run| Some((*run.last()?, count(run.len()))));
    let runs: Vec<_> = runs.filter(|(_, len)| *len >= len_min).collect();
    out.map(2);
    out.bulk("matches");
    out.array(runs.len());
    for ((i, j), len) in runs {
        out.array(2 + usize::from(has_lens));
        for start in [i, j].map(count) {
            out.array(2);
            out.integer(start);
            out.integer(start + len - 1);
        }
        if has_lens {
            out.integer(len);
        }
    }
    out.bulk("len");
    out.integer(count(common.len()));
}
