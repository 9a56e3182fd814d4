//! Runs the `console` blocks of a page in one shell, and compares the output with the page.
//!
//! | a line of a block | is |
//! |---|---|
//! | `$ COMMAND` | a command that must succeed |
//! | `$ COMMAND &` | a process. The next command waits until it has printed the last line shown |
//! | `rca_…` in a command | the password of an application that an earlier command has printed |
//! | `127.0.0.1:5153> TEXT` | input for that command |
//! | `…` | any number of lines of output |
//! | any other | a line of output, in which `…` stands for any text |
//!
//! The shell has its own network namespace, so it can use the ports that the page shows.

use super::read;
use harness::binaries::{binary, folder, top};
use harness::{has_command, is_root, run, skip};
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

const PROMPT: &str = "127.0.0.1:5153> ";

/// The command that runs this test.
const TEST_COMMAND: &str = "scripts/test.sh";

/// Fewer slots than the usual 4,096, which debug builds take long to move.
const SLOT_COUNT: &str = "64";

/// Shell code that finds an application's password in the output files of the steps so far.
const PRINTED_PASSWORD: &str = "$(grep -ho 'rca_[[:alnum:]]*' [0-9]* | tail -n 1)";

/// Shell code that prepares the session, and makes `redis-cli` print as it does on a terminal.
const PRELUDE: &str = r#"
set -e
ip link set lo up
redis-cli() { command redis-cli --no-raw "$@"; }
"#;

#[derive(Debug, Default)]
struct Step<'a> {
    command: &'a str,
    input: String,
    output: Vec<String>,
}

impl Step<'_> {
    /// Returns a quoted pattern for `grep` and `sed` that matches the last line of the expected
    /// output.
    fn last_line_pattern(&self) -> String {
        let line = self.output.last().expect("a process prints a line");
        format!("'^{}$'", line.replace('…', ".*"))
    }

    /// Returns shell code that runs the command and saves its output in the file `path`.
    fn script(&self, path: &str) -> String {
        let input = &self.input;
        let command = self.command.replace("rca_…", PRINTED_PASSWORD);
        match command.strip_suffix(" &") {
            // If a background process prints nothing on its standard output, compare its log
            // instead, up to the last line shown.
            Some(command) => format!(
                "{command} >{path} 2>{path}.log &\n\
                 until grep -sq {last} {path} {path}.log; do\n\
                 kill -0 $! || {{ cat {path}.log; exit 1; }}; sleep 0.05; done\n\
                 [ -s {path} ] || sed /{last}/q {path}.log >{path}\n",
                last = self.last_line_pattern(),
            ),
            None => format!(
                "{{ {command}\n}} >{path} 2>&1 <<'END' || {{ cat {path}; exit 1; }}\n{input}END\n"
            ),
        }
    }
}

fn steps(page: &str) -> Vec<Step<'_>> {
    let blocks = page.split("```").filter_map(|block| block.strip_prefix("console\n"));
    let mut steps = Vec::new();
    for line in blocks.flat_map(str::lines) {
        if let Some(command) = line.strip_prefix("$ ") {
            steps.push(Step { command, ..Step::default() });
            continue;
        }
        let step = steps.last_mut().expect("a block begins with a command");
        match line.strip_prefix(PROMPT) {
            Some(input) => step.input += &format!("{input}\n"),
            None => step.output.push(line.replace("4,096", SLOT_COUNT)),
        }
    }
    steps.retain(|step| !step.command.starts_with(TEST_COMMAND));
    steps
}

fn line_matches(shown: &str, line: &str) -> bool {
    let Some((start, rest)) = shown.split_once('…') else { return shown == line };
    let Some(line) = line.strip_prefix(start) else { return false };
    (0..=line.len()).filter_map(|index| line.get(index..)).any(|end| line_matches(rest, end))
}

fn output_matches(shown: &[String], lines: &[&str]) -> bool {
    match (shown, lines) {
        ([any, rest @ ..], _) if any == "…" => {
            (0..=lines.len()).any(|index| output_matches(rest, &lines[index..]))
        }
        ([first, rest @ ..], [line, later @ ..]) => {
            line_matches(first, line) && output_matches(rest, later)
        }
        _ => shown.is_empty() && lines.is_empty(),
    }
}

fn assert_runs_as_shown(path: &str) {
    if !is_root() || !["ip", "redis-cli", "unshare"].into_iter().all(has_command) {
        return skip("the manual's sessions need root, `ip`, `redis-cli` and `unshare`");
    }
    let page = read(path);
    let steps = steps(&page);
    assert!(steps.len() > 10, "{steps:?}");

    // Imitate a checkout whose programs are already built.
    let checkout = folder();
    let inside = |path: &str| checkout.path().join(path);
    let binaries = binary("kvserver").parent().unwrap();
    for name in ["scripts", "target"] {
        fs::create_dir(inside(name)).unwrap();
    }
    symlink(top().join("scripts/cluster.sh"), inside("scripts/cluster.sh")).unwrap();
    symlink(binaries, inside("target/release")).unwrap();

    let scripts = steps.iter().enumerate().map(|(index, step)| step.script(&index.to_string()));
    let script = PRELUDE.to_owned() + &scripts.collect::<String>();
    let mut shell = Command::new("unshare");
    shell.args(["--net", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c", &script]);
    shell.current_dir(&checkout).env("RINGCASK_BINARIES", binaries);
    run(shell.env("RINGCASK_ECS_SLOTS", SLOT_COUNT)).succeeded();

    for (index, step) in steps.iter().enumerate() {
        let output = fs::read_to_string(inside(&index.to_string())).unwrap();
        let lines: Vec<_> = output.lines().collect();
        let command = step.command;
        assert!(output_matches(&step.output, &lines), "{path}: `{command}` prints\n{output}");
    }
}

#[test]
fn the_commands_of_the_readme_print_what_it_shows() {
    assert_runs_as_shown("README.md");
}

#[test]
fn the_commands_of_the_quick_start_print_what_it_shows() {
    assert_runs_as_shown("docs/guide/quick-start.md");
}

#[test]
fn output_may_differ_only_where_the_page_has_an_ellipsis() {
    for (shown, output, is_match) in [
        ("a\nb", "a\nb", true),
        ("a\nb", "a", false),
        ("a", "a\nb", false),
        ("", "a", false),
        ("pid …)", "pid 12)", true),
        ("pid …)", "pid 12) ended", false),
        ("…\nb\n…", "a\nb", true),
        ("…\nb\n…", "a\nc", false),
    ] {
        let lines: Vec<_> = output.lines().collect();
        let shown: Vec<_> = shown.lines().map(str::to_owned).collect();
        assert_eq!(output_matches(&shown, &lines), is_match, "{shown:?} and {lines:?}");
    }
}
