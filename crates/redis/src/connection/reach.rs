//! Determines which connections a client may see and close, so that applications stay isolated from
//! each other (R122).

use eviction::Databases;
use record_names::Numbering;
use records::questions::ClientsQuestion;
use resp::{Arg, parse_integer};

use crate::connection::clients::ClientInfo;
use crate::connection::session::Session;
use crate::script::owner::Owner;
use crate::script::{kill_all_long_runs, kill_long_runs_of};

/// The connections that a client's `CLIENT LIST`, `CLIENT KILL` and related commands apply to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// All connections, for an operator.
    All,
    /// The connections of one application, which is identified by the stored number of its
    /// database 0.
    Application(u8),
    /// For a user with `db=`: the user's own connections, and those without an application that
    /// have selected one of the user's databases.
    Databases { databases: Databases, user: String },
}

impl Session {
    /// Returns the connections that the client may see.
    pub(crate) fn reach(&self) -> Reach {
        if let Some(home) = self.cx.numbering.home() {
            return Reach::Application(home);
        }
        if self.login.has_all_databases() {
            return Reach::All;
        }
        let databases = Databases::of(|it| self.login.check(access::Need::Database(it)).is_ok());
        Reach::Databases { databases, user: self.registration.info.user.clone() }
    }
}

impl Reach {
    pub(crate) fn covers(&self, client: &ClientInfo) -> bool {
        match self {
            Self::All => true,
            Self::Application(home) => client.numbering.home() == Some(*home),
            Self::Databases { databases, user } => {
                client.numbering.home().is_none()
                    && (databases.has(client.database) || client.user == *user)
            }
        }
    }

    /// Kills the long scripts within this reach, and returns their number. All clients without an
    /// application count as one owner, so a user with `db=` reaches the scripts of all of them.
    pub(crate) fn kill_long_runs(&self) -> usize {
        match self {
            Self::All => kill_all_long_runs(),
            Self::Application(home) => Owner::of_home(*home).map_or(0, kill_long_runs_of),
            Self::Databases { .. } => kill_long_runs_of(Owner::PLAIN),
        }
    }

    /// Returns the number to show for a stored database of a client with this numbering. An
    /// application sees its own numbers, and operators see the stored numbers.
    pub(crate) fn shown_number(&self, database: u8, numbering: Numbering) -> u8 {
        match self {
            Self::Application(_) => numbering.number_of(database).unwrap_or_default(),
            Self::All | Self::Databases { .. } => database,
        }
    }

    /// Wraps a question to the other servers and its arguments, so that it applies only within this
    /// reach.
    pub(crate) fn request<'a>(
        &self,
        question: ClientsQuestion,
        args: &'a [Arg<'_>],
    ) -> (ClientsQuestion, Vec<Arg<'a>>) {
        let args = args.iter().map(|arg| Arg::Borrowed(&**arg));
        let word = match self {
            Self::All => return (question, args.collect()),
            Self::Application(home) => format!("a{home}"),
            Self::Databases { databases, user } => format!("d{} {user}", databases.0.cast_signed()),
        };
        let head = [word.into_bytes().into(), question.word().into()];
        (ClientsQuestion::Within, head.into_iter().chain(args).collect())
    }

    /// Parses the reach in the first argument of a question that `request` has wrapped.
    pub(crate) fn of_word(word: &[u8]) -> Option<Self> {
        match word.split_first()? {
            (b'a', home) => Some(Self::Application(parse_integer(home)?.try_into().ok()?)),
            (b'd', rest) => {
                let (bits, user) = str::from_utf8(rest).ok()?.split_once(' ')?;
                let databases = Databases(parse_integer(bits.as_bytes())?.cast_unsigned());
                Some(Self::Databases { databases, user: user.to_owned() })
            }
            _ => None,
        }
    }
}
