//! Links to pages and their headings, which rot when files move or headings change.
//!
//! In a page, a link is Markdown's `[text](target)` outside code. A target with a scheme (`https:`)
//! is somebody else's, and is not fetched. In any other file, a link is a word that ends in `.md`,
//! with or without an anchor. Anchors are made of headings as on GitHub.

use std::fs;
use std::path::Path;

use crate::source::Source;

/// Complains of each link in the page `path`, which says `text`, that leads to no file under `top`
/// or to no heading there.
pub(crate) fn dead(top: &Path, path: &str, text: &str) -> Vec<String> {
    let page = top.join(path);
    let folder = page.parent().unwrap();
    let mut complaints = Vec::new();
    for (number, line) in prose(text) {
        for target in targets(line) {
            let is_alive = match target.strip_prefix('#') {
                Some(anchor) => anchors(text).iter().any(|it| it == anchor),
                None => leads_somewhere(folder, target),
            };
            if !is_alive {
                complaints.push(format!("{path}:{number}: `{target}` leads nowhere"));
            }
        }
    }
    complaints
}

/// Complains of each page that the file `path` names in a comment, a message or a setting, and that
/// does not exist. Whatever stands before `docs/` is the place of an installation or a checkout.
pub(crate) fn dead_mentions(top: &Path, path: &str, text: &str) -> Vec<String> {
    let mut complaints = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let words = line.split(|c: char| !c.is_alphanumeric() && !"/.#-_".contains(c));
        for word in words.map(|word| word.trim_end_matches('.')) {
            let file = word.split('#').next().unwrap_or_default();
            let is_page = Path::new(file).extension().is_some_and(|end| end == "md");
            let target = word.find("docs/").map_or(word, |start| &word[start..]);
            if is_page && !leads_somewhere(top, target) {
                complaints.push(format!("{path}:{}: `{word}` leads nowhere", index + 1));
            }
        }
    }
    complaints
}

/// Returns whether `target`, a path from `folder` that may have an anchor, exists.
fn leads_somewhere(folder: &Path, target: &str) -> bool {
    let Some((file, anchor)) = target.split_once('#') else { return folder.join(target).exists() };
    let page = fs::read_to_string(folder.join(file)).unwrap_or_default();
    anchors(&page).iter().any(|it| it == anchor)
}

/// Returns the lines outside blocks of code, with their numbers.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

fn anchors(page: &str) -> Vec<String> {
    let anchor = |(_, line): (usize, &str)| {
        if let Some(rest) = line.strip_prefix("<a id=\"") {
            return rest.split('"').next().map(str::to_owned);
        }
        let heading = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase();
        let kept = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        Some(kept.collect::<String>().replace(' ', "-"))
    };
    prose(page).filter_map(anchor).collect()
}

/// Complains of each name of a Rust file in backticks that is the end of no source's path. A name may
/// leave out `src`.
pub(crate) fn missing_sources(path: &str, text: &str, sources: &[Source]) -> Vec<String> {
    let is_name = |part: &&str| part.ends_with(".rs") && !part.contains([' ', '*']);
    let exists = |name: &str| {
        sources.iter().any(|source| {
            let short = source.path.replace("/src/", "/");
            Path::new(&source.path).ends_with(name) || Path::new(&short).ends_with(name)
        })
    };
    let missing = text.split('`').filter(is_name).filter(|name| !exists(name));
    missing.map(|name| format!("{path}: there is no {name}")).collect()
}

/// Returns what a line links to.
pub(crate) fn targets(line: &str) -> Vec<&str> {
    let prose = line.split('`').step_by(2);
    prose
        .flat_map(|part| part.split("](").skip(1))
        .filter_map(|rest| rest.split(')').next())
        .filter(|target| !target.contains(':'))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn top_with_a_page() -> tempfile::TempDir {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir(top.path().join("docs")).unwrap();
        let page = "## The ECS's `log`\n<a id=\"r1\"></a>\n```\n# comment\n```\n";
        fs::write(top.path().join("docs/a.md"), page).unwrap();
        top
    }

    #[test]
    fn the_name_of_a_source_that_has_moved_is_found() {
        let sources = [Source::new("crates/x/src/a/b.rs", "")];
        let text = "`x/a/b.rs`, `src/a/b.rs` and `x/b.rs`";
        assert_eq!(missing_sources("A.md", text, &sources), ["A.md: there is no x/b.rs"]);
    }

    #[test]
    fn a_link_to_a_missing_file_or_heading_is_found_with_its_line() {
        let text = "# Here\n[a](a.md) [b](https://x.y/z) [c](#here) `[f](g)`\n\
                    [d](a.md#the-ecss-log) [e](a.md#r1)\n```\n[h](i)\n```\n\
                    [j](gone.md) [k](#there)\n[l](a.md#comment)";
        assert_eq!(
            dead(top_with_a_page().path(), "docs/b.md", text),
            [
                "docs/b.md:7: `gone.md` leads nowhere",
                "docs/b.md:7: `#there` leads nowhere",
                "docs/b.md:8: `a.md#comment` leads nowhere"
            ]
        );
    }

    #[test]
    fn a_missing_page_or_heading_in_a_message_is_found() {
        let text = "see /usr/share/doc/ringcask/docs/a.md#r1. cp *.md; hashlib.md5\n\
                    \"see docs/a.md#r2\", or OLD.md.";
        assert_eq!(
            dead_mentions(top_with_a_page().path(), "x", text),
            ["x:2: `docs/a.md#r2` leads nowhere", "x:2: `OLD.md` leads nowhere"]
        );
    }
}
