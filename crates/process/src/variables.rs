//! Flags from environment variables: `--max-connections 9` is also `PREFIX_MAX_CONNECTIONS=9`.
//!
//! The variables become flags in front of those of the command line, which therefore take
//! precedence. An empty variable counts as not set. For a flag without a value, the variable takes
//! true, yes, on or 1, or their opposites.

use std::ffi::{OsStr, OsString};

use clap::{Arg, Command};

/// A command line, extended by the flags from environment variables.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Expanded {
    pub(crate) argv: Vec<OsString>,
    /// The variables that became flags.
    pub(crate) used: Vec<String>,
    /// The variables that name no flag.
    pub(crate) unknown: Vec<String>,
}

/// Adds the flags of the `variables` that begin with `prefix` to `argv`, which includes the program's name.
pub(crate) fn expand(
    program: &Command,
    prefix: &str,
    variables: impl Iterator<Item = (OsString, OsString)>,
    argv: Vec<OsString>,
) -> Result<Expanded, String> {
    let inner = argv.get(1).and_then(|word| program.find_subcommand(word));
    let (command, at) = inner.map_or((program, 1), |inner| (inner, 2));
    let (mut expanded, mut flags) = (Expanded { argv, ..Expanded::default() }, Vec::new());
    for (name, value) in variables {
        let name = name.to_string_lossy().into_owned();
        let Some(own) = name.strip_prefix(prefix).filter(|own| !is_foreign(own, &value)) else {
            continue;
        };
        let long = own.to_ascii_lowercase().replace('_', "-");
        let is_named = |arg: &&Arg| arg.get_long() == Some(&long);
        let Some(arg) = command.get_arguments().find(is_named) else {
            let mut all =
                program.get_subcommands().chain([program]).flat_map(Command::get_arguments);
            expanded.unknown.extend(all.find(is_named).is_none().then_some(name));
            continue;
        };
        let mut flag = OsString::from(format!("--{long}"));
        // Skip a flag that the command line has too. Otherwise a flag that takes a list would get
        // both values.
        let is_given = |word: &OsString| word.to_string_lossy().split('=').next() == flag.to_str();
        if value.is_empty() || expanded.argv.iter().any(is_given) {
            continue;
        }
        if arg.get_action().takes_values() {
            flag.extend([OsStr::new("="), &value]);
        } else if !is_on(&value).ok_or_else(|| format!("{name} must be true or false"))? {
            continue;
        }
        flags.push(flag);
        expanded.used.push(name);
    }
    let at = at.min(expanded.argv.len());
    expanded.argv.splice(at..at, flags);
    Ok(expanded)
}

/// Returns whether a variable is meant for something else: `RINGCASK_ECS_FLAGS` for
/// `kvclient local`, or one that Kubernetes sets for a service named `ringcask-server` or
/// `ringcask-ecs`.
fn is_foreign(own: &str, value: &OsStr) -> bool {
    let is_link = value.as_encoded_bytes().starts_with(b"tcp://");
    own == "FLAGS" || is_link || own.contains("SERVICE_") || own.contains("_TCP_")
}

fn is_on(value: &OsStr) -> Option<bool> {
    match value.to_str()?.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ArgAction;

    fn expanded(variables: &str, line: &str) -> Result<(String, Vec<String>), String> {
        let flag = |name| Arg::new(name).long(name);
        let program = Command::new("p")
            .args([flag("port"), flag("log-file"), flag("stay").action(ArgAction::SetTrue)])
            .subcommand(Command::new("rebuild").arg(flag("from")));
        let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
        let pairs = pairs.map(|(name, value)| (name.into(), value.into()));
        let found = expand(&program, "P_", pairs, line.split(' ').map(OsString::from).collect())?;
        Ok((found.argv.join(OsStr::new(" ")).into_string().unwrap(), found.unknown))
    }

    #[test]
    fn variables_become_flags_in_front_of_the_command_line() {
        for (variables, line, expected) in [
            ("P_LOG_FILE=-a=b Q_PORT=2", "p -p 1", "p --log-file=-a=b -p 1"),
            ("P_STAY=Yes", "p", "p --stay"),
            ("P_STAY=0 P_PORT=", "p", "p"),
            ("P_PORT=2 P_FROM=a", "p rebuild", "p rebuild --from=a"),
            ("P_FROM=a", "p rebuild --from=b", "p rebuild --from=b"),
            ("P_PORT=tcp://10.0.0.1:5 P_SERVICE_HOST=a P_PORT_5_TCP_ADDR=a P_FLAGS=-x", "p", "p"),
        ] {
            assert_eq!(expanded(variables, line), Ok((expected.to_owned(), Vec::new())));
        }
        assert_eq!(expanded("P_PROT=1", "p").unwrap().1, ["P_PROT"]);
        assert_eq!(expanded("P_STAY=maybe", "p").unwrap_err(), "P_STAY must be true or false");
    }
}
