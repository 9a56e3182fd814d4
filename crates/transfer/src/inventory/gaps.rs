//! The kinds of things that can stay behind, and how the user names them.

use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use redis::indexes::SavedIndex;
use terminal::exit_status::complain;

use crate::connections::redis_indexes::IndexName;

/// A kind of thing that a command can leave behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    /// The applications of a Ringcask, each of which is moved or exported by itself.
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
    /// The kinds that an import or a comparison can do without.
    pub const OF_IMPORTS: &[Self] =
        &[Self::Applications, Self::Hidden, Self::Functions, Self::Indexes, Self::Events];

    /// The kinds that an export can do without.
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

/// Something that the source has or may hide, and that the target would lack.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gap {
    /// Its kind.
    pub kind: Kind,
    /// What it is, and what makes it arrive.
    pub what: String,
}

impl Gap {
    /// Returns the gap of something that the user may not read, so that it may or may not exist.
    pub fn hidden(what: &str) -> Self {
        Self { kind: Kind::Hidden, what: format!("{what}, which this user may not read") }
    }

    /// Returns the gap of the library that has this source.
    pub fn library(source: &[u8]) -> Self {
        let what = format!("the function library {}", rdb::library_name(source));
        Self { kind: Kind::Functions, what }
    }

    /// Returns the gap of an index.
    pub fn index(index: &SavedIndex) -> Self {
        Self { kind: Kind::Indexes, what: IndexName::of(index).to_string() }
    }

    /// Adds the cause, or what helps.
    #[must_use]
    pub fn because(self, why: &str) -> Self {
        Self { what: format!("{}: {why}", self.what), ..self }
    }
}

/// Returns why a library must not be stored among the `present` ones: other code has its name, and
/// may be another program's (R86).
pub(crate) fn library_clash(present: &BTreeMap<String, Vec<u8>>, source: &[u8]) -> Option<String> {
    let name = rdb::library_name(source);
    present.get(&name).filter(|other| *other != source)?;
    Some(format!(
        "Ringcask has other code under this name, which may be another program's. If it is not, send FUNCTION DELETE {name} to Ringcask. Otherwise give each program an application"
    ))
}

/// Returns why an index must not be created among the `present` ones of its database.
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
    // An interrupted copy leaves an index that lacks some of its aliases.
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

/// Returns the option that does without the `asked` kinds and those of `gaps`, unless the user can
/// name none of the latter.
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

/// Returns the parser of a `--without` that takes these kinds.
pub fn parser_of(kinds: &[Kind]) -> impl TypedValueParser<Value = Kind> + use<> {
    let values = kinds.iter().filter_map(Kind::to_possible_value);
    PossibleValuesParser::new(values).try_map(|name| Kind::from_str(&name, false))
}

/// The option by which the user does without some kinds of things.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Without {
    /// Leave these parts of the source out. Otherwise the exit code is 1 if Ringcask would lack them. A move needs it with both --follow and --finish.
    #[arg(long = "without", value_name = "PART", value_parser = parser_of(Kind::OF_IMPORTS), value_delimiter = ',')]
    kinds: Vec<Kind>,
}

impl Without {
    /// Returns whether the user wants things of this kind.
    pub fn wants(&self, kind: Kind) -> bool {
        !self.kinds.contains(&kind)
    }

    /// Returns the option that does without these gaps too, unless it would add nothing.
    pub fn option_for(&self, gaps: &[Gap]) -> Option<String> {
        option_without(&self.kinds, gaps)
    }

    /// Prints the gaps.
    ///
    /// # Errors
    /// The last line of the refusal, if there is any gap.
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
