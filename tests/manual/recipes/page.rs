//! Extracts the commands from a page of the manual.
//!
//! | in the page | is |
//! |---|---|
//! | a line of an `sh` block | a command. After `&&`, `\|` or `\` it goes on in the next line |
//! | `$ COMMAND` in a block without a language | a command. The other lines are output |

use std::collections::VecDeque;

use crate::manual::read;

/// The text of a page, or of a part of it.
pub(super) struct Page(String);

impl Page {
    pub(super) fn of_guide(name: &str) -> Self {
        Self(read(&format!("docs/guide/{name}.md")))
    }

    pub(super) fn of_reference(name: &str) -> Self {
        Self(read(&format!("docs/reference/{name}.md")))
    }

    /// Returns the part from this heading to the next.
    pub(super) fn section(&self, heading: &str) -> Self {
        let found = self.0.split_once(&format!("# {heading}\n"));
        let (_, rest) = found.unwrap_or_else(|| panic!("the page has no heading `{heading}`"));
        Self(rest.split("\n## ").next().unwrap().to_owned())
    }

    /// Returns the language and the text of each fenced block.
    fn blocks(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap())
    }

    /// Returns the lines of all blocks in this language.
    pub(super) fn text_in(&self, language: &str) -> String {
        self.blocks().filter(|(found, _)| *found == language).map(|(_, text)| text).collect()
    }

    /// Returns all commands in their order.
    pub(super) fn commands(&self) -> VecDeque<String> {
        let mut commands = VecDeque::new();
        for (language, text) in self.blocks() {
            match language {
                "sh" => commands.extend(commands_of_script(text)),
                "" => {
                    let typed = text.lines().filter_map(|line| line.trim().strip_prefix("$ "));
                    commands.extend(typed.map(str::to_owned));
                }
                _ => {}
            }
        }
        commands
    }

    /// Returns the first inline code span that begins with `start` and ends with `end`.
    pub(super) fn inline(&self, start: &str, end: &str) -> &str {
        let prose = self.0.split("```").step_by(2);
        let mut codes = prose.flat_map(|text| text.split('`').skip(1).step_by(2));
        let found = codes.find(|code| code.starts_with(start) && code.ends_with(end));
        found.unwrap_or_else(|| panic!("the page has no `{start}…{end}`"))
    }
}

pub(super) fn commands_of_script(text: &str) -> Vec<String> {
    let mut commands: Vec<String> = Vec::new();
    let goes_on = |command: &str| ["&&", "|", "\\"].iter().any(|end| command.ends_with(end));
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        match commands.last_mut() {
            Some(command) if goes_on(command) => *command += &format!("\n{line}"),
            _ => commands.push(line.to_owned()),
        }
    }
    commands
}

#[test]
fn a_page_gives_its_commands_without_output_and_other_languages() {
    let text = "# Title\n`a b`\n```sh\none &&\n  two\nthree\n```\n## Next\n```\n$ four\noutput\n```\n\
        ```yaml\nkey: value\n```\n`a c`\n";
    let page = Page(text.to_owned());
    assert_eq!(page.commands(), ["one &&\ntwo", "three", "four"]);
    assert_eq!(page.section("Title").commands(), ["one &&\ntwo", "three"]);
    assert_eq!(page.section("Next").text_in("yaml"), "key: value\n");
    assert_eq!(page.inline("a", "c"), "a c");
}
