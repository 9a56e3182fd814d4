//! The kinds of things that can stay behind, and how the user names them.

use std::collections::BTreeSet;

use clap::ValueEnum;
use terminal::exit_status::complain;

/// A kind of thing that a source has besides the keys that it shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    /// The applications of a Ringcask, each of which has an address of its own.
    Applications,
    /// A database that cannot be read or stored. `--map-db` names the others.
    #[value(skip)]
    Databases,
    /// The keys that the source does not show to its user.
    Hidden,
    /// The libraries of functions.
    Functions,
    /// The search indexes.
    Indexes,
    /// The setting notify-keyspace-events.
    Events,
}

/// Something that the source has or may hide, and that the target would lack.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gap {
    /// Its kind.
    pub kind: Kind,
    /// What it is, and what makes it arrive.
    pub what: String,
}

/// Says why a library is not stored whose name the target uses for other code, and what helps.
pub(crate) fn foreign_library(name: &str) -> String {
    format!(
        "Ringcask has other code under this name, which may be another program's. If it is not, send FUNCTION DELETE {name} to Ringcask. Otherwise give each program an application, or add --without functions"
    )
}

/// The option by which the user does without some kinds of things.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Without {
    /// Leave these parts of the source out. Otherwise the exit code is 1 if Ringcask would lack them. A move needs it with both --follow and --finish.
    #[arg(long = "without", value_name = "PART", value_enum, value_delimiter = ',')]
    kinds: Vec<Kind>,
}

impl Without {
    /// Returns whether the user wants things of this kind.
    pub fn wants(&self, kind: Kind) -> bool {
        !self.kinds.contains(&kind)
    }

    /// Returns the option that does without these gaps too, unless it would add nothing.
    pub fn option_for(&self, gaps: &[Gap]) -> Option<String> {
        let mut kinds: BTreeSet<Kind> = gaps.iter().map(|gap| gap.kind).collect();
        kinds.retain(|kind| kind.to_possible_value().is_some());
        if kinds.is_empty() {
            return None;
        }
        kinds.extend(&self.kinds);
        let values = kinds.iter().filter_map(Kind::to_possible_value);
        let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
        Some(format!("--without {}", names.join(",")))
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
