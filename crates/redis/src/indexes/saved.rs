//! An index definition in the portable form that backups, histories and migrations use (R174).
//!
//! The definition is stored among the sources of its owner's function libraries, so it is copied
//! wherever they are. The *owner* is an application, or the clients without one. The first line
//! distinguishes a definition from any library:
//!
//! ```text
//! "#!index\n"  an array of RESP: [ the owner's number of the database, name, aliases and arguments … ]
//! ```

use resp::{Protocol, Writer, read_reply};
use search::Schema;

use super::aliases::{self, Aliases};
use super::catalog::{Definition, from_stored, strings_in};

const MARK: &[u8] = b"#!index\n";

/// An index definition that is independent of any cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedIndex {
    /// The database's number, in the numbering of the database's owner.
    pub database: u8,
    /// The index's name.
    pub name: Vec<u8>,
    /// The index's alternative names.
    pub aliases: Aliases,
    /// The arguments of `FT.CREATE` after the name.
    pub args: Vec<Vec<u8>>,
}

impl SavedIndex {
    /// Converts a stored definition. `database` is the number that the owner uses for the database.
    pub(crate) fn of(definition: Definition, database: u8) -> Self {
        let Definition { name, aliases, args, .. } = definition;
        Self { database, name, aliases, args }
    }

    /// Builds a definition from its [words](Self::to_words).
    #[must_use]
    pub fn from_words(database: u8, name: &[u8], words: &[&[u8]]) -> Self {
        let (aliases, args) = aliases::split(words);
        let args = args.iter().map(|arg| arg.to_vec()).collect();
        Self { database, name: name.to_vec(), aliases, args }
    }

    /// Returns the aliases and the arguments as one list.
    #[must_use]
    pub fn to_words(&self) -> Vec<Vec<u8>> {
        aliases::join(&self.aliases, &self.args)
    }

    /// Returns whether `name` is the index's name or one of its aliases.
    #[must_use]
    pub fn is_called(&self, name: &[u8]) -> bool {
        self.name == name || self.aliases.contains(name)
    }

    /// Returns the index's name and aliases.
    pub fn names(&self) -> impl Iterator<Item = &Vec<u8>> {
        [&self.name].into_iter().chain(&self.aliases)
    }

    /// Decodes the definitions in the value of a [`definitions_key`](super::definitions_key);
    /// `None` if the value is damaged. `database` is the number that the owner uses for that
    /// database.
    #[must_use]
    pub fn all_in(value: &[u8], database: u8) -> Option<Vec<Self>> {
        let definitions = from_stored(database, value)?.into_iter();
        Some(definitions.map(|it| Self::of(it, database)).collect())
    }

    /// Checks the arguments, as `FT.CREATE` does.
    ///
    /// # Errors
    /// The arguments do not form a valid definition.
    pub fn check(&self) -> search::Result<()> {
        let args: Vec<&[u8]> = self.args.iter().map(Vec::as_slice).collect();
        Schema::parse(&args).map(drop)
    }

    /// Encodes the definition for storage among the sources of function libraries.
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

    /// Decodes the definition in `source`; `None` if `source` holds none, as for a real library.
    #[must_use]
    pub fn in_source(source: &[u8]) -> Option<Self> {
        let (reply, _) = read_reply(source.strip_prefix(MARK)?).ok()??;
        let strings = strings_in(&reply)?;
        let [database, name, words @ ..] = &strings[..] else { return None };
        Some(Self::from_words(str::from_utf8(database).ok()?.parse().ok()?, name, words))
    }
}
