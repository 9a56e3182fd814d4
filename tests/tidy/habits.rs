//! Habits of tests that no lint knows.
//!
//! * A test's name is a sentence: at least [`NAME_WORD_COUNT_MIN`] words.
//! * Each of the design's numbered rules ends the name of some test: `…_r8`.
//! * A test waits for a condition, never for a time: `sleep` stands only in functions that poll for something
//!   until a deadline: these have a loop, and are called `eventually…` or `wait_…`. Benchmarks pace themselves with `wait_out`.
//! * A test never binds or connects to a fixed port, for another process may have it. Port 1 may be
//!   named: nobody listens there.

use crate::shape::functions;
use crate::source::{Source, Token, comes, past_matching};

/// Words in a test's name.
const NAME_WORD_COUNT_MIN: usize = 3;
/// What a function that may sleep is called, at its beginning.
const POLLING_NAMES: [&str; 2] = ["eventually", "wait_"];
/// The function of benchmarks that waits for a time itself.
const PACE: &str = "wait_out";
/// Calls whose arguments are addresses.
const ADDRESS_CALLS: [&str; 3] = ["bind", "connect", "connect_timeout"];
/// Flags whose value is a port, where processes are started: in files that are tests as a whole.
const PORT_FLAGS: [&str; 2] = ["\"--port\"", "\"-p\""];

/// Returns the name of each test.
fn test_names(source: &Source) -> Vec<String> {
    let code = source.test_code();
    let tests = (0..code.len()).filter(|at| comes(&code[*at..], &["#", "[", "test", "]"]));
    let names = tests.filter_map(|at| code[at..].iter().skip_while(|token| !token.is("fn")).nth(1));
    names.map(|name| name.text.clone()).collect()
}

/// Complains of each test whose name is not a sentence.
pub(crate) fn names_that_say_nothing(source: &Source) -> Vec<String> {
    let is_short = |name: &String| {
        name.split('_').filter(|word| !word.is_empty()).count() < NAME_WORD_COUNT_MIN
    };
    let names = test_names(source).into_iter().filter(is_short);
    names.map(|name| format!("{}: `{name}` is not a sentence", source.path)).collect()
}

/// Complains of each rule that `design` defines and no test names.
pub(crate) fn rules_without_a_test(sources: &[Source], design: &str) -> Vec<String> {
    let names: Vec<_> = sources.iter().flat_map(test_names).collect();
    let defined = ["### R", "**R"].into_iter().flat_map(|mark| design.split(mark).skip(1));
    let defined = defined.filter_map(|rest| rest.split_once('.'));
    let rules: Vec<usize> = defined.filter_map(|(number, _)| number.parse().ok()).collect();
    assert!(!rules.is_empty(), "the design defines no rule");
    let is_named = |rule: &usize| names.iter().any(|name| name.ends_with(&format!("_r{rule}")));
    let unnamed = rules.into_iter().filter(|rule| !is_named(rule));
    unnamed.map(|rule| format!("no test's name ends in `_r{rule}`")).collect()
}

/// Complains of each `sleep` in a test that is not in a polling helper.
pub(crate) fn sleeping_tests(source: &Source) -> Vec<String> {
    let code = source.test_code();
    let mut helpers = functions(&code);
    helpers.retain(|f| POLLING_NAMES.iter().any(|name| f.name.starts_with(name)));
    let loops: Vec<_> = code.iter().filter(|token| token.is("loop") || token.is("while")).collect();
    let is_allowed = |line| {
        helpers.iter().any(|f| {
            let lines = f.line..f.line + f.line_count;
            let polls = f.name == PACE || loops.iter().any(|token| lines.contains(&token.line));
            polls && lines.contains(&line)
        })
    };
    let sleeps = code.windows(2).filter(|two| comes(two, &["sleep", "("]));
    let complaints = sleeps.map(|two| two[0].line).filter(|line| !is_allowed(*line));
    complaints
        .map(|line| format!("{}:{line}: sleeps; wait for a condition instead", source.path))
        .collect()
}

/// Complains of each fixed port that a test binds or connects to.
pub(crate) fn fixed_ports(source: &Source) -> Vec<String> {
    let code = source.test_code();
    let is_fixed = |at: &usize| {
        let (name, rest) = (&*code[*at].text, &code[at + 1..]);
        if ADDRESS_CALLS.contains(&name) && comes(rest, &["("]) {
            return has_fixed_address(&rest[..past_matching(rest, 0)]);
        }
        let is_flag = source.is_test && PORT_FLAGS.contains(&name) && comes(rest, &[","]);
        is_flag && rest.get(1).is_some_and(|value| is_port(value.text.trim_matches('"')))
    };
    let places = (0..code.len()).filter(is_fixed);
    places.map(|at| format!("{}:{}: a fixed port", source.path, code[at].line)).collect()
}

/// Whether a call's arguments hold `"host:port"` or `("host", port)` with a port that is not 0 or 1.
fn has_fixed_address(arguments: &[&Token]) -> bool {
    let is_joined = |token: &&Token| {
        let text = token.text.strip_prefix('"').unwrap_or_default().trim_end_matches('"');
        text.rsplit_once(':').is_some_and(|(_, port)| is_port(port))
    };
    let is_pair = |two: &[&Token]| two[0].is(",") && is_port(&two[1].text);
    arguments.iter().any(is_joined) || arguments.windows(2).any(is_pair)
}

fn is_port(text: &str) -> bool {
    text.parse::<u16>().is_ok_and(|port| port > 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test_file(text: &str) -> Source {
        Source::new("crates/x/tests/a.rs", text)
    }

    fn shipped(text: &str) -> Source {
        Source::new("crates/x/src/lib.rs", text)
    }

    #[test]
    fn a_name_of_two_words_is_no_sentence() {
        let found = names_that_say_nothing(&shipped("#[cfg(test)] mod t { #[test]\nfn a_b() {} }"));
        assert_eq!(found, ["crates/x/src/lib.rs: `a_b` is not a sentence"]);
        let fine = "#[test] #[ignore] fn a_put_is_seen() {} fn helper() {}";
        assert!(names_that_say_nothing(&test_file(fine)).is_empty());
    }

    #[test]
    fn a_rule_that_no_test_names_is_found() {
        let naming = |rules: &[usize]| {
            let test = |rule| format!("#[test] fn what_it_says_r{rule}() {{}}\n");
            vec![test_file(&rules.iter().map(test).collect::<String>())]
        };
        let design = "* **R1. One** rule.\n* **Restart.** None.\n* **R21. Another.**";
        assert!(rules_without_a_test(&naming(&[1, 21]), design).is_empty());
        assert_eq!(rules_without_a_test(&naming(&[21]), design), ["no test's name ends in `_r1`"]);
    }

    #[test]
    fn only_polling_helpers_may_sleep() {
        for (source, count) in [
            (test_file("fn a() { sleep(b); }\nfn wait_c() {}"), 1),
            (test_file("fn eventually(x: X) {\n loop { thread::sleep(b); }\n}"), 0),
            (test_file("fn wait_for(x: X) {\n thread::sleep(x);\n}"), 1),
            (shipped("fn a() { thread::sleep(b); }"), 0),
        ] {
            assert_eq!(sleeping_tests(&source).len(), count, "{source:?}");
        }
    }

    #[test]
    fn fixed_ports_are_found_where_they_are_used() {
        for (call, count) in [
            ("TcpListener::bind(\"127.0.0.1:5153\")", 1),
            ("TcpStream::connect((\"localhost\", 5153))", 1),
            ("start(&[\"--port\", \"5153\"])", 1),
            ("start(&[\"-p\", 5153])", 1),
            ("TcpListener::bind(\"127.0.0.1:0\")", 0),
            ("TcpStream::connect(\"127.0.0.1:1\")", 0),
            ("TcpStream::connect(server.address())", 0),
            ("start(&[\"--port\", \"0\"])", 0),
            ("assert_eq!(line, \"127.0.0.1:5153\")", 0),
        ] {
            assert_eq!(fixed_ports(&test_file(call)).len(), count, "{call}");
        }
        let parsed = shipped("#[test] fn a() { parse(&[\"-p\", \"5153\"]) }");
        assert!(fixed_ports(&parsed).is_empty());
    }
}
