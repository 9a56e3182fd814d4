//! A *gap* is something in the source that the target would lack. This file defines the kinds of
//! gaps, and the option `--without` with which the user accepts them.

use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use redis::indexes::SavedIndex;
use terminal::exit_status::complain;

use crate::connections::redis_indexes::IndexName;

/// A kind of thing that a command can leave behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    /// The applications of a Ringcask, each of which is migrated or exported by itself.
    Applications,
    /// A database that cannot be read or stored. `--map-db` names the others.
    #[value(skip)]
    Databases,
    /// The libraries of functions.
    Functions,
    /// The definitions of search indexes.
    Indexes,
    /// The setting notify-keyspace-events.
    Events,
    /// All keys but the strings of database 0.
    OtherKeys,
    /// The times at which keys expire.
    Expiry,
    /// All that the user may not read.
    Hidden,
    /// The snapshot. Keys are then read one by one, through one server.
    Snapshot,
}

impl Kind {
    /// The kinds that `--without` accepts for an import or a comparison.
    pub const OF_IMPORTS: &[Self] =
        &[Self::Applications, Self::Hidden, Self::Functions, Self::Indexes, Self::Events];

    /// The kinds that `--without` accepts for an export.
    pub const OF_EXPORTS: &[Self] = &[
        Self::Applications,
        Self::Functions,
        Self::Indexes,
        Self::Events,
        Self::OtherKeys,
        Self::Expiry,
        Self::Hidden,
        Self::Snapshot,
    ];
}

/// Something that the source has, or may be hiding, and that the target would lack.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gap {
    /// The kind of thing that would be missing.
    pub kind: Kind,
    /// A message that says what would be missing, and how to fix that.
    pub what: String,
}

impl Gap {
    /// Returns a gap for something that the user may not read, and that therefore may or may not
    /// exist.
    pub fn hidden(what: &str) -> Self {
        Self { kind: Kind::Hidden, what: format!("{what}, which this user may not read") }
    }

    /// Returns a gap for the library with this source code.
    pub fn library(source: &[u8]) -> Self {
        let what = format!("the function library {}", rdb::library_name(source));
        Self { kind: Kind::Functions, what }
    }

    /// Returns a gap for an index.
    pub fn index(index: &SavedIndex) -> Self {
        Self { kind: Kind::Indexes, what: IndexName::of(index).to_string() }
    }

    /// Appends a cause or a remedy to the message.
    #[must_use]
    pub fn because(self, why: &str) -> Self {
        Self { what: format!("{}: {why}", self.what), ..self }
    }
}

/// Returns an error message if one of the `present` libraries has the same name as `source` but
/// different code. That library may belong to another program, and must not be replaced (R86).
pub(crate) fn library_clash(present: &BTreeMap<String, Vec<u8>>, source: &[u8]) -> Option<String> {
    let name = rdb::library_name(source);
    present.get(&name).filter(|other| *other != source)?;
    Some(format!(
        "Ringcask has other code under this name, which may be another program's. If it is not, send FUNCTION DELETE {name} to Ringcask. Otherwise give each program an application"
    ))
}

/// Returns an error message if `index` conflicts with one of the `present` indexes of its database.
pub(crate) fn index_clash(present: &[SavedIndex], index: &SavedIndex) -> Option<String> {
    for other in present.iter().filter(|other| other.name != index.name) {
        let Some(name) = index.names().find(|name| other.is_called(name)) else {
            continue;
        };
        let command = if *name == other.name { "FT.DROPINDEX" } else { "FT.ALIASDEL" };
        let name = name.escape_ascii();
        return Some(format!(
            "in Ringcask the name {name} stands for another index, which may be another program's. If it is not, send {command} {name} to Ringcask. Otherwise give each program an application"
        ));
    }
    // Missing aliases are no conflict, because an interrupted copy leaves an index that lacks some
    // of them.
    let namesake = present.iter().find(|other| other.name == index.name)?;
    if namesake.args == index.args {
        let alias = namesake.aliases.difference(&index.aliases).next()?.escape_ascii();
        return Some(format!(
            "in Ringcask it has the further alias {alias}, which may be another program's. If it is not, send FT.ALIASDEL {alias} to Ringcask"
        ));
    }
    Some(format!(
        "Ringcask has another definition under this name, which may be another program's. If it is not, send FT.DROPINDEX {} to Ringcask. Otherwise give each program an application",
        index.name.escape_ascii()
    ))
}

/// Returns the `--without` option that covers the `asked` kinds and the kinds of `gaps`. Returns
/// `None` if `--without` accepts none of the kinds of `gaps`.
pub fn option_without(asked: &[Kind], gaps: &[Gap]) -> Option<String> {
    let mut kinds: BTreeSet<Kind> = gaps.iter().map(|gap| gap.kind).collect();
    kinds.retain(|kind| kind.to_possible_value().is_some());
    if kinds.is_empty() {
        return None;
    }
    kinds.extend(asked);
    let values = kinds.iter().filter_map(Kind::to_possible_value);
    let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
    Some(format!("--without {}", names.join(",")))
}

/// Returns a parser for a `--without` option that accepts these kinds.
pub fn parser_of(kinds: &[Kind]) -> impl TypedValueParser<Value = Kind> + use<> {
    let values = kinds.iter().filter_map(Kind::to_possible_value);
    PossibleValuesParser::new(values).try_map(|name| Kind::from_str(&name, false))
}

/// The option by which the user does without some kinds of things.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Without {
    /// Leave these parts of the source out. Otherwise the exit code is 1 if Ringcask would lack them. A migration needs it with both --follow and --finish.
    #[arg(long = "without", value_name = "PART", value_parser = parser_of(Kind::OF_IMPORTS), value_delimiter = ',')]
    kinds: Vec<Kind>,
}

impl Without {
    /// Returns whether the user wants things of this kind.
    pub fn wants(&self, kind: Kind) -> bool {
        !self.kinds.contains(&kind)
    }

    /// Returns the `--without` option that would also accept these gaps, or `None` if it can accept
    /// none of them.
    pub fn option_for(&self, gaps: &[Gap]) -> Option<String> {
        option_without(&self.kinds, gaps)
    }

    /// Prints the gaps, and fails if there are any.
    ///
    /// # Errors
    /// The last line of the refusal message.
    pub fn refuse(&self, gaps: &[Gap]) -> Result<(), String> {
        if gaps.is_empty() {
            return Ok(());
        }
        for gap in gaps {
            complain(&format!("would not arrive: {}", gap.what));
        }
        let option = self.option_for(gaps).map(|option| format!(", or add {option}"));
        let option = option.unwrap_or_default();
        Err(format!("nothing was changed. Mend this and run the command again{option}"))
    }
}
