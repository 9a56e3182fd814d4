//! A definition as backups, histories and moves carry it (R174).
//!
//! It travels among the sources of its owner's libraries of functions, so it goes wherever these go.
//! No library begins like it:
//!
//! ```text
//! "#!index\n"  an array of RESP: [ the owner's number of the database, name, aliases and arguments … ]
//! ```

use resp::{Protocol, Writer, read_reply};
use search::Schema;

use super::aliases::{self, Aliases};
use super::catalog::{Definition, from_stored, strings_in};

const MARK: &[u8] = b"#!index\n";

/// The definition of an index, apart from any cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedIndex {
    /// What its owner calls its database.
    pub database: u8,
    /// Its name.
    pub name: Vec<u8>,
    /// Its further names.
    pub aliases: Aliases,
    /// The arguments of `FT.CREATE` behind the name.
    pub args: Vec<Vec<u8>>,
}

impl SavedIndex {
    /// Returns a definition whose owner calls its database `database`.
    pub(crate) fn of(definition: Definition, database: u8) -> Self {
        let Definition { name, aliases, args, .. } = definition;
        Self { database, name, aliases, args }
    }

    /// Returns the index with these [words](Self::to_words).
    #[must_use]
    pub fn from_words(database: u8, name: &[u8], words: &[&[u8]]) -> Self {
        let (aliases, args) = aliases::split(words);
        let args = args.iter().map(|arg| arg.to_vec()).collect();
        Self { database, name: name.to_vec(), aliases, args }
    }

    /// Returns its aliases and its arguments as one list.
    #[must_use]
    pub fn to_words(&self) -> Vec<Vec<u8>> {
        aliases::join(&self.aliases, &self.args)
    }

    /// Returns whether this is its name or one of its aliases.
    #[must_use]
    pub fn is_called(&self, name: &[u8]) -> bool {
        self.name == name || self.aliases.contains(name)
    }

    /// Returns its name and its aliases.
    pub fn names(&self) -> impl Iterator<Item = &Vec<u8>> {
        [&self.name].into_iter().chain(&self.aliases)
    }

    /// Returns those in the value of a [`definitions_key`](super::definitions_key), unless it is
    /// damaged. Their owner calls that database `database`.
    #[must_use]
    pub fn all_in(value: &[u8], database: u8) -> Option<Vec<Self>> {
        let definitions = from_stored(database, value)?.into_iter();
        Some(definitions.map(|it| Self::of(it, database)).collect())
    }

    /// Checks the arguments, as `FT.CREATE` does.
    ///
    /// # Errors
    /// They are no definition.
    pub fn check(&self) -> search::Result<()> {
        let args: Vec<&[u8]> = self.args.iter().map(Vec::as_slice).collect();
        Schema::parse(&args).map(drop)
    }

    /// Returns it in the place of a library's source.
    #[must_use]
    pub fn to_source(&self) -> Vec<u8> {
        let mut source = MARK.to_vec();
        let mut out = Writer::new(&mut source, Protocol::Resp2);
        let words = self.to_words();
        out.array(2 + words.len());
        out.bulk(self.database.to_string());
        out.bulk(&self.name);
        words.iter().for_each(|word| out.bulk(word));
        source
    }

    /// Returns the one that a source stands for, unless that is a library.
    #[must_use]
    pub fn in_source(source: &[u8]) -> Option<Self> {
        let (reply, _) = read_reply(source.strip_prefix(MARK)?).ok()??;
        let strings = strings_in(&reply)?;
        let [database, name, words @ ..] = &strings[..] else { return None };
        Some(Self::from_words(str::from_utf8(database).ok()?.parse().ok()?, name, words))
    }
}
