//! Commands of the prompt and of pipes: parses one typed line into one [`Command`], and executes
//! it.
//!
//! A line consists of a command name, in upper or lower case, and its words (see
//! [`words`](terminal::words)). `put` without a value deletes the key, as in similar stores. For an
//! empty value type `put k ""`, or `put k` with a trailing space. Blank lines and lines that begin
//! with `#` are ignored.

use std::borrow::Cow;
use std::ffi::OsString;
use std::time::Instant;

use log::LevelFilter;
use protocol::Expected;
use terminal::answer::Answer;
use terminal::ttl;
use terminal::words::{WordError, split_word, value};
use transfer::connections::redis_databases::parse_database;

use crate::ask::Ask;
use crate::bench;
use crate::cluster::{self, ClusterArgs};
use crate::data::export::{self, ExportArgs};
use crate::inside::entry::is_address;
use crate::session::Session;
use crate::shell::foreign_commands;
use crate::shell::help::{self, Topic};
use crate::shell::transaction::{self, Verb};

/// A typed command.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Command<'l> {
    /// Connect to the server at this address.
    Connect(String),
    /// Close the connection.
    Disconnect,
    /// Send a request to the server.
    Ask(Ask<'l>),
    /// Open, extend or end a transaction.
    Transaction(Verb),
    /// Send a command to the cluster's coordinator.
    Cluster(ClusterArgs),
    /// Write entries to a file.
    Export(ExportArgs),
    /// Run the load generator with these flags.
    Bench(Vec<OsString>),
    /// Change how much is logged.
    LogLevel(LevelFilter),
    /// Explain one command, or list all.
    Help(Option<&'static Topic>),
    /// Leave.
    Quit,
}

impl Command<'_> {
    /// Returns whether the command can run inside an application. Other commands are refused there,
    /// because they would use the shared databases.
    pub(crate) fn takes_application(&self) -> bool {
        match self {
            Self::Ask(ask) => ask.takes_application(),
            Self::Cluster(_) | Self::Bench(_) => false,
            Self::Export(_) => true,
            Self::Connect(_) | Self::Disconnect | Self::Transaction(_) => true,
            Self::LogLevel(_) | Self::Help(_) | Self::Quit => true,
        }
    }

    /// Executes the command.
    pub(crate) fn answer(self, session: &mut Session) -> Answer {
        if let Err(answer) = session.admit(self.takes_application()) {
            return answer;
        }
        let began_at = Instant::now();
        let answer = match self {
            Self::Connect(server) => session.connect(server),
            Self::Disconnect => session.disconnect(),
            Self::LogLevel(level) => {
                log::set_max_level(level);
                Answer::done(format!("log level {}", level.as_str().to_ascii_lowercase()))
            }
            Self::Help(topic) => {
                Answer::table(help::text(topic).lines().map(str::to_owned).collect(), None)
            }
            Self::Quit => Answer::done("bye"),
            Self::Cluster(args) => cluster::answer(&args, session),
            Self::Export(args) => {
                let application = session.application().map(str::to_owned);
                session.client().map_or_else(
                    |answer| answer,
                    |client| export::answer(client, &args, application.as_deref()),
                )
            }
            Self::Bench(flags) => bench::answer(&flags, session),
            Self::Ask(ask) => transaction::ask(ask, session),
            Self::Transaction(verb) => verb.answer(session),
        };
        log::debug!("took {:.3} ms", began_at.elapsed().as_secs_f64() * 1e3);
        answer
    }
}

/// Parses one line, without its line end. Returns `None` if there is nothing to do.
///
/// # Errors
/// Says why the line is not a valid command.
pub(crate) fn parse(line: &[u8]) -> Result<Option<Command<'_>>, String> {
    let text = line.trim_ascii_start();
    if text.is_empty() || text.starts_with(b"#") {
        return Ok(None);
    }
    let verb_len = text.iter().position(|&byte| byte == b' ').unwrap_or(text.len());
    let (verb, rest) = text.split_at_checked(verb_len).unwrap_or((text, &[]));
    // The text after the name and one space, or `None` if the line ends with the name.
    let words = Words { line, topic: topic(verb)?, rest: rest.strip_prefix(b" ") };
    words.command().map(Some)
}

/// Returns the command with this name, or the error message for an unknown command.
fn topic(name: &[u8]) -> Result<&'static Topic, String> {
    help::topic(name).or_else(|| foreign_commands::understood(name)).ok_or_else(|| {
        let name = text(name).escape_debug().to_string();
        let instead = foreign_commands::instead(&name).unwrap_or("`help` lists all commands");
        format!("there is no command \"{name}\"; {instead}")
    })
}

/// The words after a command's name.
struct Words<'l> {
    line: &'l [u8],
    topic: &'static Topic,
    rest: Option<&'l [u8]>,
}

impl<'l> Words<'l> {
    fn command(mut self) -> Result<Command<'l>, String> {
        let command = match self.topic.name {
            "connect" => self.connect()?,
            "put" => return self.put(),
            "get" => Command::Ask(Ask::Get(self.word()?)),
            "delete" => Command::Ask(Ask::Delete(self.word()?)),
            "keys" => {
                let (database, prefix) = self.database_and_word()?;
                Command::Ask(Ask::Keys { database, prefix: prefix.unwrap_or_default().into() })
            }
            "show" => {
                let (database, key) = self.database_and_word()?;
                Command::Ask(Ask::Show { database, key: key.ok_or_else(|| self.usage())?.into() })
            }
            "ttl" => Command::Ask(Ask::Ttl(self.word()?)),
            "begin" => Command::Transaction(Verb::Begin),
            "expect" => self.expect()?,
            "commit" => Command::Transaction(Verb::Commit),
            "rollback" => Command::Transaction(Verb::Rollback),
            "ping" => Command::Ask(Ask::Ping),
            "export" => Command::Export(export::parse(&self.texts()?).ok_or_else(|| self.usage())?),
            "backup" => Command::Ask(Ask::Backup(text(&self.word()?))),
            "cluster" => self.cluster()?,
            "bench" => Command::Bench(self.texts()?.into_iter().map(OsString::from).collect()),
            "logLevel" => self.log_level()?,
            "help" => self.help()?,
            "disconnect" => Command::Disconnect,
            "keyrange" => Command::Ask(Ask::Keyrange),
            "keyrange_read" => Command::Ask(Ask::KeyrangeRead),
            "info" => Command::Ask(Ask::Info),
            _ => Command::Quit,
        };
        if self.is_at_end() { Ok(command) } else { Err(self.usage()) }
    }

    /// Returns the error message for wrong arguments.
    fn usage(&self) -> String {
        format!("usage: {}; `help {}` explains it", self.topic.usage, self.topic.name)
    }

    fn is_at_end(&self) -> bool {
        self.rest.is_none_or(|rest| rest.trim_ascii().is_empty())
    }

    /// Returns the next word, which must exist.
    fn word(&mut self) -> Result<Cow<'l, [u8]>, String> {
        let rest = self.rest.unwrap_or_default().trim_ascii_start();
        if rest.is_empty() {
            return Err(self.usage());
        }
        let split = split_word(rest).map_err(|error| self.word_error(error, rest))?;
        self.rest = split.rest;
        Ok(split.word)
    }

    fn put(mut self) -> Result<Command<'l>, String> {
        let mut time = self.take_ttl(ttl::split_first);
        let key = self.word()?;
        let is_quoted = |rest: &[u8]| value(rest).is_ok_and(|value| *value != *rest);
        if time.is_none() && !self.rest.is_some_and(is_quoted) {
            time = self.take_ttl(ttl::split);
        }
        let parse = |time| ttl::parse(&text(time)).map_err(|why| format!("--ttl: {why}"));
        match (self.rest, time.map(parse).transpose()?) {
            (None, None) => Ok(Command::Ask(Ask::Delete(key))),
            (None, Some(_)) => Err(self.usage()),
            (Some(rest), ttl) => {
                let value = value(rest).map_err(|error| self.word_error(error, rest))?;
                Ok(Command::Ask(Ask::Put { key, value, ttl }))
            }
        }
    }

    /// Parses at most one word, with `--database <number>` before or after it.
    fn database_and_word(&mut self) -> Result<(u8, Option<Vec<u8>>), String> {
        let mut database = 0;
        let mut found = None;
        while !self.is_at_end() {
            let word = self.word()?;
            if *word == *b"--database" && !self.is_at_end() {
                database = parse_database(&text(&self.word()?))?;
            } else if found.replace(word.into_owned()).is_some() {
                return Err(self.usage());
            }
        }
        Ok((database, found))
    }

    fn expect(&mut self) -> Result<Command<'l>, String> {
        let (key, expected) = (self.word()?, Expected::from_word(&self.word()?));
        Ok(Command::Transaction(Verb::Expect(key.into(), expected.ok_or_else(|| self.usage())?)))
    }

    /// Removes the option `--ttl` where `split` finds it, and returns its value.
    fn take_ttl(
        &mut self,
        split: impl Fn(&'l [u8]) -> Option<(&'l [u8], Option<&'l [u8]>)>,
    ) -> Option<&'l [u8]> {
        let (time, rest) = split(self.rest?)?;
        self.rest = rest;
        Some(time)
    }

    /// Parses `<address> <port>`, or `<address>:<port>`.
    fn connect(&mut self) -> Result<Command<'l>, String> {
        let mut server = text(&self.word()?);
        if is_address(&server) {
            return Err("start `kvclient -s ADDRESS` to use an application's address".to_owned());
        }
        if !self.is_at_end() {
            server = format!("{server}:{}", text(&self.word()?));
        }
        match terminal::server_address::parse_server(&server) {
            Ok(server) => Ok(Command::Connect(server)),
            Err(_) => Err(self.usage()),
        }
    }

    /// Returns all remaining words.
    fn texts(&mut self) -> Result<Vec<String>, String> {
        let mut words = Vec::new();
        while !self.is_at_end() {
            words.push(text(&self.word()?));
        }
        Ok(words)
    }

    fn cluster(&mut self) -> Result<Command<'l>, String> {
        match cluster::parse(&self.texts()?) {
            Some(args) => Ok(Command::Cluster(args)),
            None => Err(self.usage()),
        }
    }

    /// Parses a log level. All names that similar servers and clients use are accepted.
    fn log_level(&mut self) -> Result<Command<'l>, String> {
        let level = match text(&self.word()?).to_ascii_lowercase().as_str() {
            "fatal" => LevelFilter::Error,
            "all" => LevelFilter::Trace,
            name => name.parse().ok().ok_or_else(|| self.usage())?,
        };
        Ok(Command::LogLevel(level))
    }

    fn help(&mut self) -> Result<Command<'l>, String> {
        let has_name = !self.is_at_end();
        Ok(Command::Help(if has_name { Some(topic(&self.word()?)?) } else { None }))
    }

    fn word_error(&self, error: WordError, rest: &[u8]) -> String {
        let offset = self.line.len().saturating_sub(rest.len());
        error.moved_by(offset).in_line(self.line)
    }
}

/// Returns a word as text, to show it to people or pass it to the operating system.
fn text(word: &[u8]) -> String {
    String::from_utf8_lossy(word).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put<'a>(key: &'a str, value: &'a str) -> Command<'a> {
        Command::Ask(Ask::Put {
            key: key.as_bytes().into(),
            value: value.as_bytes().into(),
            ttl: None,
        })
    }

    #[test]
    fn a_ttl_may_precede_or_follow_the_value_but_needs_a_value() {
        let ttl = Some(std::time::Duration::from_secs(60));
        for line in [
            "put k a b --ttl 60",
            "put k 'a b' --ttl=1m ",
            "put k --ttl 60 a b",
            "put --ttl 60 k a b",
        ] {
            let put = Ask::Put { key: b"k".into(), value: b"a b".into(), ttl };
            assert_eq!(parse(line.as_bytes()), Ok(Some(Command::Ask(put))), "{line}");
        }
        assert_eq!(parse(b"put k 'a --ttl 60'"), Ok(Some(put("k", "a --ttl 60"))));
        assert_eq!(parse(b"put k a --ttl 60 b"), Ok(Some(put("k", "a --ttl 60 b"))));
        for line in ["put k --ttl 60", "put --ttl 60 k", "put --ttl 60", "put k v --ttl soon"] {
            assert!(parse(line.as_bytes()).is_err(), "{line}");
        }
    }

    #[test]
    fn every_command_is_read() {
        for (line, command) in [
            ("put k v", put("k", "v")),
            ("PUT k  two  words ", put("k", " two  words ")),
            ("put k ", put("k", "")),
            (r#"put k """#, put("k", "")),
            (r#"put "a b" "c\n""#, put("a b", "c\n")),
            ("put k", Command::Ask(Ask::Delete(b"k".into()))),
            ("get k", Command::Ask(Ask::Get(b"k".into()))),
            ("  get   k  ", Command::Ask(Ask::Get(b"k".into()))),
            ("delete k", Command::Ask(Ask::Delete(b"k".into()))),
            ("connect 127.0.0.1 5153", Command::Connect("127.0.0.1:5153".into())),
            ("connect localhost:1", Command::Connect("localhost:1".into())),
            ("disconnect", Command::Disconnect),
            ("bench", Command::Bench(Vec::new())),
            ("bench --keys 10", Command::Bench(vec!["--keys".into(), "10".into()])),
            ("keyrange", Command::Ask(Ask::Keyrange)),
            ("KeyRange_Read", Command::Ask(Ask::KeyrangeRead)),
            ("info", Command::Ask(Ask::Info)),
            (r#"backup "/var/a b""#, Command::Ask(Ask::Backup("/var/a b".into()))),
            ("logLevel DEBUG", Command::LogLevel(LevelFilter::Debug)),
            ("loglevel all", Command::LogLevel(LevelFilter::Trace)),
            ("help", Command::Help(None)),
            ("help PUT", Command::Help(help::topic(b"put"))),
            ("quit", Command::Quit),
            ("exit", Command::Quit),
            (r"\q", Command::Quit),
            ("?", Command::Help(None)),
            ("? put", Command::Help(help::topic(b"put"))),
            ("help exit", Command::Help(help::topic(b"quit"))),
            ("put greeting 'Hello, ring!'", put("greeting", "Hello, ring!")),
            (r#"put name "John Smith""#, put("name", "John Smith")),
            ("put 'two words' it's fine", put("two words", "it's fine")),
        ] {
            assert_eq!(parse(line.as_bytes()), Ok(Some(command)), "{line}");
        }
    }
}
