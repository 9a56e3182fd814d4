//! A definition as backups, histories and moves carry it (R174).
//!
//! It travels among the sources of its owner's libraries of functions, so it goes wherever these go.
//! No library begins like it:
//!
//! ```text
//! "#!index\n"  an array of RESP: [ the owner's number of the database, name, argument … ]
//! ```

use resp::{Protocol, Writer, read_reply};
use search::Schema;

use super::catalog::{from_stored, strings_in};

const MARK: &[u8] = b"#!index\n";

/// The definition of an index, apart from any cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedIndex {
    /// What its owner calls its database.
    pub database: u8,
    /// Its name.
    pub name: Vec<u8>,
    /// The arguments of `FT.CREATE` behind the name.
    pub args: Vec<Vec<u8>>,
}

impl SavedIndex {
    /// Returns those in the value of a [`definitions_key`](super::definitions_key), unless it is
    /// damaged. Their owner calls that database `database`.
    #[must_use]
    pub fn all_in(value: &[u8], database: u8) -> Option<Vec<Self>> {
        let definitions = from_stored(database, value)?.into_iter();
        Some(definitions.map(|it| Self { database, name: it.name, args: it.args }).collect())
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
        out.array(2 + self.args.len());
        out.bulk(self.database.to_string());
        out.bulk(&self.name);
        self.args.iter().for_each(|arg| out.bulk(arg));
        source
    }

    /// Returns the one that a source stands for, unless that is a library.
    #[must_use]
    pub fn in_source(source: &[u8]) -> Option<Self> {
        let (reply, _) = read_reply(source.strip_prefix(MARK)?).ok()??;
        let strings = strings_in(&reply)?;
        let [database, name, args @ ..] = &strings[..] else { return None };
        Some(Self {
            database: str::from_utf8(database).ok()?.parse().ok()?,
            name: name.to_vec(),
            args: args.iter().map(|arg| arg.to_vec()).collect(),
        })
    }
}
