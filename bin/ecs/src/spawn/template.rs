//! The command that starts a server. It is split into words here and runs without a shell.
//!
//! Spaces separate words. `'…'` and `"…"` keep text together, and no character inside them is special. The first word
//! is the program, searched on the `PATH` if it has no slash. Then placeholders are replaced in each word:
//!
//! | placeholder | becomes |
//! |---|---|
//! | `{ecs}` | the ECS's address, `ip:port`; a loopback address if it listens on all addresses |
//! | `{number}` | the process's number, from 1 |
//! | `{dir}` | the absolute path of that number's folder, which is kept from start to start |
//!
//! The line is split first, so a replaced placeholder never adds words, even if the folder's name has spaces or
//! quotes. `$`, `;`, `|`, `*` and backslashes are ordinary characters. To use a shell, write `sh -c '…'`.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

/// The placeholders that a template may contain.
const PLACEHOLDERS: [&str; 3] = ["{ecs}", "{number}", "{dir}"];

/// A command with placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    program: String,
    words: Vec<String>,
}

impl Template {
    /// Parses a template.
    ///
    /// # Errors
    /// Returns a message that says why the template is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut words = words(text)?.into_iter();
        let program = words.next().filter(|word| !word.is_empty());
        let program = program.ok_or("expected a command".to_owned())?;
        let template = Self { program, words: words.collect() };
        let unknown = unknown(&template.program)
            .or_else(|| template.words.iter().find_map(|word| unknown(word)));
        if let Some(unknown) = unknown {
            let known = PLACEHOLDERS.join(", ");
            return Err(format!("unknown placeholder {unknown}; there are {known}"));
        }
        Ok(template)
    }

    /// Returns an error if the program probably cannot be run, because it is missing or not
    /// executable.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.program.contains('{') {
            return Ok(());
        }
        let is_program = |path: &Path| {
            path.metadata().is_ok_and(|m| m.is_file() && m.permissions().mode() & 0o111 != 0)
        };
        let folders = std::env::var_os("PATH").unwrap_or_default();
        let is_there = match self.program.contains('/') {
            true => is_program(Path::new(&self.program)),
            false => {
                std::env::split_paths(&folders).any(|dir| is_program(&dir.join(&self.program)))
            }
        };
        is_there.then_some(()).ok_or_else(|| format!("there is no program {}", self.program))
    }

    /// Returns the command for one process.
    pub(crate) fn command(&self, number: u16, ecs: SocketAddr, dir: &str) -> Command {
        let filled = |word: &String| filled(word, &ecs.to_string(), &number.to_string(), dir);
        let mut command = Command::new(filled(&self.program));
        command.args(self.words.iter().map(filled));
        command
    }

    /// Returns the program as written in the template.
    pub(crate) fn program(&self) -> &str {
        &self.program
    }
}

/// Splits a line into words.
fn words(text: &str) -> Result<Vec<String>, String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for letter in text.chars() {
        match (letter, quote) {
            (_, Some(open)) if letter == open => quote = None,
            (_, Some(_)) => word.get_or_insert_default().push(letter),
            ('\'' | '"', None) => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (_, None) if letter.is_whitespace() => words.extend(word.take()),
            (_, None) => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    match quote {
        Some(open) => Err(format!("a {open} has no end")),
        None => Ok(words),
    }
}

/// Returns the first unknown placeholder in a word.
fn unknown(word: &str) -> Option<String> {
    let is_name = |name: &&str| !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase());
    let names = word.split('{').skip(1).filter_map(|from| Some(from.split_once('}')?.0));
    let mut found = names.filter(is_name).map(|name| format!("{{{name}}}"));
    found.find(|found| !PLACEHOLDERS.contains(&found.as_str()))
}

/// Replaces placeholders in one pass, so values are not searched for further ones.
fn filled(word: &str, ecs: &str, number: &str, dir: &str) -> String {
    let (mut out, mut rest) = (String::new(), word);
    while let Some(at) = rest.find('{') {
        let (before, from) = rest.split_at(at);
        out.push_str(before);
        let values = PLACEHOLDERS.into_iter().zip([ecs, number, dir]);
        let mut found = values.filter_map(|(name, value)| Some((value, from.strip_prefix(name)?)));
        let found = found.next();
        let (value, after) = found.unwrap_or(("{", from.get(1..).unwrap_or_default()));
        out.push_str(value);
        rest = after;
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command_words(text: &str) -> Result<Vec<String>, String> {
        let template = Template::parse(text)?;
        let command = template.command(3, "127.0.0.1:5152".parse().unwrap(), "/a b/{number}/'3");
        let words = [command.get_program()].into_iter().chain(command.get_args());
        Ok(words.map(|word| word.to_string_lossy().into_owned()).collect())
    }

    #[test]
    fn a_template_is_split_into_words_before_placeholders_are_replaced() {
        for (text, expected) in [
            ("kvserver -b {ecs}", &["kvserver", "-b", "127.0.0.1:5152"][..]),
            (" x\t--dir  {dir}/data ", &["x", "--dir", "/a b/{number}/'3/data"]),
            ("x '' 'a  b'c\"d 'e\"", &["x", "", "a  bcd 'e"]),
            (
                "sh -c 'exec x {number} $1; y' - {dir}",
                &["sh", "-c", "exec x 3 $1; y", "-", "/a b/{number}/'3"],
            ),
            ("x-{number} ${HOME} {} {A} } { {n", &["x-3", "${HOME}", "{}", "{A}", "}", "{", "{n"]),
            ("x {number}{number}{{number}", &["x", "33{3"]),
        ] {
            assert_eq!(command_words(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn an_invalid_template_is_refused_with_a_reason() {
        for (text, why) in [
            ("", "expected a command"),
            ("  ", "expected a command"),
            ("'' x", "expected a command"),
            ("x 'y", "a ' has no end"),
            ("x \"y", "a \" has no end"),
            ("x {port}", "unknown placeholder {port}; there are {ecs}, {number}, {dir}"),
            ("x{a}", "unknown placeholder {a}; there are {ecs}, {number}, {dir}"),
            ("x {number}{{who}", "unknown placeholder {who}; there are {ecs}, {number}, {dir}"),
        ] {
            assert_eq!(Template::parse(text).unwrap_err(), why, "{text}");
        }
    }

    #[test]
    fn a_missing_program_is_reported_before_it_is_needed() {
        let check = |text| Template::parse(text).unwrap().check();
        assert_eq!(check("sh -c x"), Ok(()));
        assert_eq!(check("/bin/sh"), Ok(()));
        assert_eq!(check("{dir}/run"), Ok(()), "nobody knows yet");
        for text in ["no-such-program x", "/bin", "/dev/null"] {
            assert!(check(text).unwrap_err().starts_with("there is no program"), "{text}");
        }
    }
}
