//! Generates random commands from the files in `templates/`. Each file covers one family of
//! commands.
//!
//! A line is either a rule, `name = words`, which all files can use, or a template,
//! `[weight] [mode] WORDS`. The weight defaults to 1. [`Mode`] says how replies are compared.
//! Brackets and bars must be surrounded by spaces.
//!
//! | in a line | gives |
//! |---|---|
//! | `a \| b`, `( a \| b )` | one of them |
//! | `[ a ]` | it, or nothing |
//! | `{ a }`, `{{ a }}` | it 1 to 3 times; up to 150 times |
//! | `<name>` | what that rule gives. Within a word, its words are joined |
//! | `<-3..9>` | a number from -3 to 9 |
//! | `<x*40>` | 40 times `x` |
//! | `<step>`, `<past>` | the number of this command in its sequence; that of an earlier one |
//! | `""`, `"\xff"`, `"("` | a word with quotes as for `redis-cli`, but without spaces |
//!
//! Some commands are then corrupted: an argument is replaced or added, or the last arguments are
//! cut off.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use fastrand::Rng;

use super::compare::{Mode, Step};

const STEP_COUNT: usize = 500;

/// Arguments that corrupt a command. None of them is a time to live that would end during a
/// sequence.
const JUNK: [&str; 8] =
    ["", "x", "0", "-1", "1.5", "9223372036854775807", "-9223372036854775808", "nan"];

const SCRIPTS: [&str; 2] =
    ["return redis.pcall(unpack(ARGV))", "redis.setresp(3) return redis.pcall(unpack(ARGV))"];

/// Alternatives, each of which is a sequence of parts.
type Choice = Vec<Vec<Part>>;

#[derive(Clone)]
enum Part {
    Word(String),
    /// A choice, with the minimum and the maximum number of times that it is drawn.
    Repeated(Choice, usize, usize),
}

#[derive(Clone)]
struct Template {
    mode: Mode,
    /// The template's first words in capitals, which name the command and are never corrupted.
    name: Vec<String>,
    choice: Choice,
}

/// The rules and the templates of all families.
#[derive(Default)]
pub(crate) struct Templates {
    rules: BTreeMap<String, Choice>,
    families: BTreeMap<String, Vec<Template>>,
}

/// Parses words up to the closing bracket.
fn parse<'t>(words: &mut impl Iterator<Item = &'t str>) -> Choice {
    let (mut choice, mut row) = (Vec::new(), Vec::new());
    while let Some(word) = words.next() {
        match word {
            ")" | "]" | "}" | "}}" => break,
            "|" => choice.push(std::mem::take(&mut row)),
            "(" => row.push(Part::Repeated(parse(words), 1, 1)),
            "[" => row.push(Part::Repeated(parse(words), 0, 1)),
            "{" => row.push(Part::Repeated(parse(words), 1, 3)),
            "{{" => row.push(Part::Repeated(parse(words), 1, 150)),
            word => row.push(Part::Word(word.to_owned())),
        }
    }
    choice.push(row);
    choice
}

impl Templates {
    /// Returns the main templates, which cover the commands of Redis 7.0.
    pub(crate) fn load() -> Self {
        Self::default().with_folder("templates")
    }

    /// Returns the templates for Redis 7.4, which may use the rules of the main templates.
    pub(crate) fn load_newer() -> Self {
        Self { families: BTreeMap::new(), ..Self::load() }.with_folder("templates/7.4")
    }

    /// Returns the templates for Valkey 9.
    pub(crate) fn load_valkey() -> Self {
        Self { families: BTreeMap::new(), ..Self::load() }.with_folder("templates/valkey9")
    }

    /// Returns the templates for Redis 8.
    pub(crate) fn load_redis_8() -> Self {
        Self { families: BTreeMap::new(), ..Self::load() }.with_folder("templates/redis8")
    }

    fn with_folder(mut self, name: &str) -> Self {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/differential").join(name);
        let paths = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
        for path in paths.filter(|path| path.is_file()) {
            let family = path.file_stem().unwrap().to_string_lossy();
            let text = fs::read_to_string(&path).unwrap();
            let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
            lines.for_each(|line| self.add(&family, line));
        }
        self
    }

    pub(crate) fn has_family(&self, name: &str) -> bool {
        self.families.contains_key(name)
    }

    fn add(&mut self, family: &str, line: &str) {
        if let Some((name, rule)) = line.split_once(" = ").filter(|it| !it.0.contains(' ')) {
            let old = self.rules.insert(name.to_owned(), parse(&mut rule.split_whitespace()));
            return assert!(old.is_none(), "there are two rules for <{name}>");
        }
        let mut words = line.split_whitespace().peekable();
        let weight = words.next_if(|word| word.parse::<usize>().is_ok());
        let mode = words.next_if(|word| word.starts_with(char::is_lowercase));
        let name = words.clone().take_while(|word| word.starts_with(char::is_uppercase));
        let name = name.take(2).map(str::to_lowercase).collect();
        let template =
            Template { mode: mode.map_or(Mode::Exact, Mode::of), name, choice: parse(&mut words) };
        let copies = vec![template; weight.map_or(1, |weight| weight.parse().unwrap())];
        self.families.entry(family.to_owned()).or_default().extend(copies);
    }

    /// Returns whether a command has a template. A subcommand follows after a space.
    pub(crate) fn has(&self, name: &str) -> bool {
        let name: Vec<_> = name.split(' ').map(str::to_owned).collect();
        self.families.values().flatten().any(|template| template.name.starts_with(&name))
    }

    /// Returns the commands for a seed. Most belong to one family, so that the collections of that
    /// family grow.
    pub(crate) fn sequence(&self, seed: u64, family: Option<&str>) -> Vec<Step> {
        let families: Vec<_> = self.families.values().collect();
        let in_turn = families[usize::try_from(seed).unwrap() % families.len()];
        let favourite = family.map_or(in_turn, |name| &self.families[name]);
        let mut draw = Draw { rules: &self.rules, random: Rng::with_seed(seed), step: 0 };
        let step = |step| {
            draw.step = step;
            let plain = |name: &str, number: u8| Step {
                mode: Mode::Exact,
                args: vec![name.into(), number.to_string().into()],
            };
            let family = match draw.random.u8(..100) {
                0 => return plain("SELECT", draw.random.u8(..4) / 3),
                1 | 2 => return plain("HELLO", draw.random.u8(2..=3)),
                3..15 => draw.random.choice(&families).unwrap(),
                _ => favourite,
            };
            let template = draw.random.choice(family).unwrap();
            draw.command(template)
        };
        (1..=STEP_COUNT).map(step).collect()
    }
}

struct Draw<'t> {
    rules: &'t BTreeMap<String, Choice>,
    random: Rng,
    step: usize,
}

impl Draw<'_> {
    fn command(&mut self, template: &Template) -> Step {
        let (mut args, mode) = (self.choose(&template.choice), template.mode);
        let index = self.random.usize(template.name.len()..=args.len());
        let junk = self.random.choice(JUNK).unwrap().into();
        match self.random.u8(..30) {
            // Never corrupt these commands: Redis would try to reply with 2^63 elements, or would
            // get a cursor that it never issued.
            _ if matches!(mode, Mode::Picks | Mode::Scans) => {}
            _ if mode == Mode::Intact => {}
            // Never corrupt the pattern after `BY`: `SORT` would then leave a set in its internal
            // order.
            _ if args[index - 1] == b"BY" => {}
            0 => args.truncate(index),
            1..=3 if index < args.len() => args[index] = junk,
            1..=3 => args.push(junk),
            _ => {}
        }
        if mode == Mode::Exact && self.random.u8(..12) == 0 {
            args.splice(..0, ["EVAL", self.random.choice(SCRIPTS).unwrap(), "0"].map(Vec::from));
        }
        Step { mode, args }
    }

    fn choose(&mut self, choice: &Choice) -> Vec<Vec<u8>> {
        let mut args = Vec::new();
        for part in self.random.choice(choice).unwrap() {
            match part {
                Part::Word(word) => args.extend(self.expand(word)),
                Part::Repeated(choice, min, max) => {
                    (0..self.random.usize(min..=max))
                        .for_each(|_| args.extend(self.choose(choice)));
                }
            }
        }
        args
    }

    fn expand(&mut self, word: &str) -> Vec<Vec<u8>> {
        if word.starts_with('"') {
            return resp::split_words(word.as_bytes()).expect("quotes are balanced");
        }
        let Some((before, rest)) = word.split_once('<') else { return vec![word.into()] };
        let (name, after) = rest.split_once('>').expect("angle brackets are balanced");
        let words = self.variable(name);
        if before.is_empty() && after.is_empty() {
            return words;
        }
        vec![[before.into(), words.concat(), self.expand(after).concat()].concat()]
    }

    fn variable(&mut self, name: &str) -> Vec<Vec<u8>> {
        let text = match (name, name.split_once(".."), name.split_once('*')) {
            ("step", ..) => self.step.to_string(),
            ("past", ..) => self.random.usize(..=self.step).to_string(),
            (_, Some((min, max)), _) => {
                self.random.i64(min.parse::<i64>().unwrap()..=max.parse().unwrap()).to_string()
            }
            (_, _, Some((text, count))) => text.repeat(count.parse().unwrap()),
            _ => {
                let rule = self.rules.get(name);
                return self.choose(rule.unwrap_or_else(|| panic!("<{name}> has no rule")));
            }
        };
        vec![text.into()]
    }
}
