//! Helps a newcomer find the right command: the help lists the commands by task, and common wrong
//! guesses get a tip.

use std::ffi::OsString;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory as _, FromArgMatches as _};

use crate::args::Args;

/// The headings of the help, each with its commands.
const TASKS: [(&str, &[&str]); 5] = [
    ("Commands for applications", &["app", "cache"]),
    ("Commands to run a cluster", &["local", "deploy", "cluster", "passwd", "bench"]),
    (
        "Commands to back up, restore and migrate",
        &["backup", "restore", "verify", "fetch", "import", "export", "compare"],
    ),
    ("Commands for keys", &["get", "put", "delete", "show", "keys", "ttl"]),
    ("Commands for one server", &["ping", "info", "keyrange", "keyrange_read"]),
];

/// Words that people mistake for commands, each with a tip that names the right command.
const GUESSES: [(&str, &str); 4] = [
    (
        "status",
        "`kvclient cluster status` shows the cluster, and `kvclient app list` its applications",
    ),
    ("set", "`kvclient put KEY VALUE` stores a value"),
    ("del", "`kvclient delete KEY` deletes a key"),
    ("rewind", "`kvclient restore HISTORY --at TIME --app NAME --rewind` rewinds an application"),
];

/// Parses a command line whose options are [sorted](crate::options::sort).
///
/// # Errors
/// The command line is invalid, or asks for help.
pub(crate) fn parse(argv: Vec<OsString>) -> Result<Args, clap::Error> {
    let program = Args::command();
    let commands = list_by_task(&program);
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{commands}Options:\n{{options}}{{after-help}}"
    );
    let matches = program.help_template(template).try_get_matches_from(argv).map_err(add_tip)?;
    Args::from_arg_matches(&matches)
}

/// Returns a paragraph for each task, with the summaries of its commands.
fn list_by_task(program: &Command) -> String {
    let width = program.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or(0);
    let mut text = String::new();
    for (heading, names) in TASKS {
        text += &format!("{heading}:\n");
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let about = command.get_about().cloned().unwrap_or_default();
            text += &format!("  {:width$}  {about}\n", command.get_name());
        }
        text.push('\n');
    }
    text
}

/// If the unknown command is a common wrong guess, replaces the parser's spelling suggestion with a
/// better tip.
fn add_tip(mut error: clap::Error) -> clap::Error {
    let typed = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let guess = GUESSES.iter().find(|(word, _)| typed.as_deref() == Some(word));
    if let Some((_, tip)) = guess
        && error.kind() == ErrorKind::InvalidSubcommand
    {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(*tip)]));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer_to(line: &str) -> String {
        let words = format!("kvclient {line}").split(' ').map(OsString::from).collect();
        parse(words).unwrap_err().to_string()
    }

    #[test]
    fn the_help_lists_each_command_under_one_task_and_app_first() {
        let help = answer_to("--help");
        for command in Args::command().get_subcommands() {
            let start = format!("\n  {}  ", command.get_name());
            assert_eq!(help.matches(&start).count(), 1, "{start} in {help}");
        }
        assert!(help.contains("[COMMAND]\n\nCommands for applications:\n  app "), "{help}");
        assert!(answer_to("app --help").contains("\nCommands:\n  add "));
    }

    #[test]
    fn a_wrongly_guessed_command_gets_a_tip_that_names_the_right_one() {
        for (line, tip) in [
            ("status", "tip: `kvclient cluster status`"),
            ("set k v", "tip: `kvclient put KEY VALUE`"),
            ("app rewind shop", "--app NAME --rewind`"),
        ] {
            let answer = answer_to(line);
            assert!(answer.contains(tip) && !answer.contains("similar"), "{answer}");
        }
        assert!(answer_to("clustr").contains("similar subcommand exists: 'cluster'"));
    }
}
