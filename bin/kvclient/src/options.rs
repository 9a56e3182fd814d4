//! Reorders `kvclient`'s arguments, so that options may appear anywhere on the command line.
//!
//! ```text
//!   kvclient put greeting hello -p 27012      kvclient get k -p 27012
//!   kvclient -p 27012 put -- greeting hello   kvclient -p 27012 get k
//! ```
//!
//! Before parsing, each command in the first line is converted into the one below it. A value may
//! begin with a hyphen (`put k -5`), so the parser accepts any word in a value. Without the
//! reordering, it would store `-p 27012` as part of the value. This file therefore treats a word in
//! a value as an option if the command knows that option.
//!
//! No word after `--` is an option. A `--` in the middle of a value ends the options but stays in
//! the value, because people use it as a dash. The words of `bench` and `local` pass through
//! unchanged, because these commands parse their own options.
//!
//! In a value, an unknown long option such as `--database` is an error: storing it would hide from
//! the user that the option had no effect.

use std::ffi::OsString;
use std::net::IpAddr;

use clap::error::ErrorKind;
use clap::{Arg, Command, CommandFactory as _};

use crate::args::Args;
use terminal::server_address::parse_server;

/// Ends the options.
const END: &str = "--";

/// Reorders the arguments, so that the program's name comes first and all options stand where the
/// parser accepts them.
///
/// # Errors
/// The value of `put` contains an unknown long option, or the last option lacks its value.
pub(crate) fn sort(args: impl IntoIterator<Item = OsString>) -> Result<Vec<OsString>, clap::Error> {
    let program = Args::command();
    let mut words = args.into_iter().peekable();
    let mut front: Vec<OsString> = words.next().into_iter().collect();
    while let Some(word) = words.next_if(|word| word != END && looks_like_option(word)) {
        let takes_next = takes_next(&program, &word) == Some(true);
        front.push(word);
        front.extend(words.next_if(|_| takes_next));
    }
    let name = words.peek().and_then(|name| name.to_str());
    let Some(command) = name.and_then(|name| program.find_subcommand(name)) else {
        return Ok(front.into_iter().chain(words).collect());
    };
    if matches!(command.get_name(), "bench" | "local") {
        return Ok(front.into_iter().chain(words).collect());
    }
    let mut back: Vec<OsString> = words.next().into_iter().collect();
    let (mut plain, is_put) = (Vec::new(), command.get_name() == "put");
    while let Some(word) = words.next() {
        if word == END {
            // Between two words of a value, `--` stays part of the value.
            if !is_put || plain.len() > 1 {
                plain.push(word);
            }
            plain.extend(words);
            break;
        }
        // Look for the option in the subcommand first, because the name may be defined twice:
        // `app add` has its own `--password-file`, whereas `app list` uses the program's.
        let own = match back.iter().skip(1).find_map(|name| command.find_subcommand(name)) {
            Some(verb) => takes_next_of(command, &word).or_else(|| takes_next(verb, &word)),
            None => takes_next(command, &word),
        };
        let option = own.or_else(|| takes_next_of(&program, &word));
        let to = match option {
            Some(_) if own.is_none() => &mut front,
            // Before the value, these words ask for help. Inside a value, as in `put usage df -h`,
            // they are stored.
            None if plain.len() < 2 && (word == "-h" || word == "--help") => &mut back,
            None if is_put && !plain.is_empty() && looks_like_long_option(&program, &word) => {
                return Err(unknown_option_in_value(&word));
            }
            // An unknown option before the key is a mistake, which the parser reports.
            None if is_put && !(plain.is_empty() && looks_like_option(&word)) => &mut plain,
            _ => &mut back,
        };
        if option == Some(true) && words.peek().is_none() {
            let message = format!("{} needs a value\n", word.display());
            return Err(clap::Error::raw(ErrorKind::InvalidValue, message));
        }
        to.push(word);
        to.extend(words.next_if(|_| option == Some(true)));
    }
    let end = is_put.then(|| OsString::from(END));
    Ok(front.into_iter().chain(back).chain(end).chain(plain).collect())
}

fn unknown_option_in_value(word: &OsString) -> clap::Error {
    let message = format!(
        "`put` has no option {}; to store it, write `--` between the key and the value\n",
        word.display()
    );
    clap::Error::raw(ErrorKind::UnknownArgument, message)
}

/// Returns whether a word is probably meant as a long option, such as `--database` or `-app`. A
/// word that contains white space is quoted text.
fn looks_like_long_option(program: &Command, word: &OsString) -> bool {
    let bytes = word.as_encoded_bytes();
    if let [b'-', b'-', letter, ..] = bytes {
        return letter.is_ascii_alphabetic() && !bytes.iter().any(u8::is_ascii_whitespace);
    }
    let mut with_two_hyphens = OsString::from("-");
    with_two_hyphens.push(word);
    takes_next(program, &with_two_hyphens).is_some()
}

fn looks_like_option(word: &OsString) -> bool {
    word.as_encoded_bytes().starts_with(b"-") && word.len() > 1
}

/// Returns whether the option `word` takes the next word as its value; `None` if neither `command`
/// nor its subcommands define that option.
fn takes_next(command: &Command, word: &OsString) -> Option<bool> {
    let of_command = takes_next_of(command, word);
    of_command.or_else(|| command.get_subcommands().find_map(|inner| takes_next(inner, word)))
}

/// Returns whether the option `word` takes the next word as its value; `None` unless `command`
/// itself defines that option.
fn takes_next_of(command: &Command, word: &OsString) -> Option<bool> {
    let text = word.to_str()?;
    command.get_arguments().find_map(|arg| read(arg, text))
}

/// Matches `text` against one option, by long name or letter, with or without an attached value.
/// Returns whether the option takes the next word; `None` if `text` does not match.
fn read(arg: &Arg, text: &str) -> Option<bool> {
    let takes_value = arg.get_action().takes_values();
    let (rest, is_long) = match text.strip_prefix("--") {
        Some(long) => (long.strip_prefix(arg.get_long()?)?, true),
        None => (text.strip_prefix('-')?.strip_prefix(arg.get_short()?)?, false),
    };
    let is_joined = takes_value
        && match rest.strip_prefix('=') {
            Some(_) => true,
            // `-p27012` is an option, `-apple` is a word.
            None => !is_long && is_address(rest),
        };
    (rest.is_empty() || is_joined)
        .then_some(takes_value && rest.is_empty() && !arg.is_require_equals_set())
}

/// Returns whether `text` is an address, a port, or a list of addresses with ports.
fn is_address(text: &str) -> bool {
    text.parse::<u16>().is_ok()
        || text.parse::<IpAddr>().is_ok()
        || text.split(',').all(|server| parse_server(server).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(line: &str) -> String {
        let words = std::iter::once("kvclient").chain(line.split(' '));
        let sorted = sort(words.map(OsString::from)).unwrap();
        let words: Vec<_> = sorted.iter().skip(1).map(|word| word.to_str().unwrap()).collect();
        words.join(" ")
    }

    #[test]
    fn a_known_option_is_recognized_anywhere_before_two_hyphens() {
        for (line, expected) in [
            ("put greeting hello world", "put -- greeting hello world"),
            ("put greeting hello -p 27012", "-p 27012 put -- greeting hello"),
            ("put greeting -p 27012 hello", "-p 27012 put -- greeting hello"),
            ("put -p 27012 greeting hello", "-p 27012 put -- greeting hello"),
            ("--timeout 3 put k v --port=7", "--timeout 3 --port=7 put -- k v"),
            ("put k v -p27012", "-p27012 put -- k v"),
            ("put k v -sa:1,b:2", "-sa:1,b:2 put -- k v"),
            ("put k --stdin -s a:1", "-s a:1 put --stdin -- k"),
            ("put k --help", "put --help -- k"),
            ("put k --stdin --user bob", "--user bob put --stdin -- k"),
            ("get k --app shop", "--app shop get k"),
            ("put k v --app shop", "--app shop put -- k v"),
            ("put k --user bob v", "--user bob put -- k v"),
            ("put --app shop k v", "--app shop put -- k v"),
            ("app list --password-file f", "--password-file f app list"),
            ("app add a --password-file f --user u", "--user u app add a --password-file f"),
            ("get k -p 7", "-p 7 get k"),
            ("cluster status --json -s a:1", "-s a:1 cluster status --json"),
            ("cluster leave x --ecs a:1 --timeout=9", "--timeout=9 cluster leave x --ecs a:1"),
        ] {
            assert_eq!(sorted(line), expected, "{line}");
        }
    }

    #[test]
    fn a_word_that_is_not_a_known_option_stays_in_place() {
        for (line, expected) in [
            ("put k -5", "put -- k -5"),
            ("put k ---", "put -- k ---"),
            ("put k -- run --app shop", "put -- k run --app shop"),
            ("put k -", "put -- k -"),
            ("put usage df -h", "put -- usage df -h"),
            ("put k -apple", "put -- k -apple"),
            ("put k -- -p 27012", "put -- k -p 27012"),
            ("put -- -k -p 27012", "put -- -k -p 27012"),
            ("put k then -- as a dash -p 7", "put -- k then -- as a dash -p 7"),
            ("put --stdn k", "put --stdn -- k"),
            ("get -- -p", "get -- -p"),
            ("bench --keys 10 -s a:1", "bench --keys 10 -s a:1"),
            ("local up --port 7 -- -s x", "local up --port 7 -- -s x"),
            ("-p 7 info", "-p 7 info"),
            ("frobnicate -p 7", "frobnicate -p 7"),
            ("--frobnicate put k v", "--frobnicate put -- k v"),
            ("--help", "--help"),
        ] {
            assert_eq!(sorted(line), expected, "{line}");
        }
    }
}
