//! Man pages and completions, made from the definition of a program's command line.
//!
//! `PROGRAM --generate FOLDER` writes a man page for the program and for each of its commands, and
//! completions for bash, zsh and fish. Packages contain these files. The flag is not in `--help`,
//! because it is only for installing the program.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use clap::Command;
use clap_complete::Shell;

/// The flag, which must come first.
const FLAG: &str = "--generate";

/// The shells that get completions.
const SHELLS: [Shell; 3] = [Shell::Bash, Shell::Zsh, Shell::Fish];

/// Writes man pages and completions if the command line `argv`, which includes the program's name, asks for them. Returns
/// the exit code, or `None` if it asks for something else.
pub fn generate(argv: &[OsString], command: impl FnOnce() -> Command) -> Option<ExitCode> {
    let [_, flag, folder] = argv else { return None };
    if flag != FLAG {
        return None;
    }
    let folder = Path::new(folder);
    let Err(error) = write(command(), folder) else { return Some(ExitCode::SUCCESS) };
    // If standard error is closed, the exit code still shows the failure.
    writeln!(io::stderr(), "cannot write to {}: {error}", folder.display()).unwrap_or_default();
    Some(ExitCode::FAILURE)
}

fn write(mut command: Command, folder: &Path) -> io::Result<()> {
    std::fs::create_dir_all(folder)?;
    // Omit the command `help`, which says the same as the pages.
    clap_mangen::generate_to(without_help(command.clone()), folder)?;
    let name = command.get_name().to_owned();
    for shell in SHELLS {
        clap_complete::generate_to(shell, &mut command, &name, folder)?;
    }
    Ok(())
}

fn without_help(command: Command) -> Command {
    command.disable_help_subcommand(true).mut_subcommands(without_help)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(words: &[&str]) -> Option<ExitCode> {
        let argv: Vec<_> = words.iter().map(OsString::from).collect();
        let command =
            || Command::new("store").subcommand(Command::new("put").about("Store a value"));
        generate(&argv, command)
    }

    #[test]
    fn pages_and_completions_are_written_where_they_are_asked_for() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join("new");
        assert_eq!(run(&["store", FLAG, folder.to_str().unwrap()]), Some(ExitCode::SUCCESS));
        for (file, text) in [
            ("store.1", "store\\-put(1)"),
            ("store-put.1", "Store a value"),
            ("store.bash", "complete"),
            ("_store", "#compdef store"),
            ("store.fish", "complete -c store"),
        ] {
            let written = std::fs::read_to_string(folder.join(file)).unwrap();
            assert!(written.contains(text), "{file}: {written}");
        }
        assert_eq!(run(&["store", FLAG, "/dev/null/x"]), Some(ExitCode::FAILURE));
    }

    #[test]
    fn any_other_command_line_is_left_to_the_program() {
        for words in
            [&["store"][..], &["store", "put", FLAG], &["store", FLAG], &["store", "-a", "b"]]
        {
            assert_eq!(run(words), None, "{words:?}");
        }
    }
}
