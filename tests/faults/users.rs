//! The users as which the clients of the bank and the queue log in.
//!
//! All users may use the accounts and the lists. Apart from those, a restricted user may use only
//! the keys that begin with its name. Scripts write a receipt there without declaring it, so the
//! permission is checked while they run.
//!
//! Some scripts *trespass*: they name another user's receipt, and must be denied. So if a request
//! ran with the permissions of another member of its group, it would be wrongly denied or wrongly
//! executed.

use fastrand::Rng;

/// The password of all users.
pub(crate) const PASSWORD: &str = "password";
/// A cheap hash of the password: `printf password | argon2 somesalt -id -t 2 -m 8 -e`.
const HASH: &str =
    "$argon2id$v=19$m=256,t=2,p=1$c29tZXNhbHQ$nf65EOgLrQMR/uIPnA4rEsF5h7TKyQwu9U1bMCHGi/4";
/// The restricted users. With the default user there are seven, which no number of servers divides.
/// So each server gets clients of all users.
const RESTRICTED: [&str; 6] = ["u1", "u2", "u3", "u4", "u5", "u6"];
/// One in this many scripts of a restricted user trespasses.
const TRESPASS_EVERY: u32 = 5;
/// The name under which denials are counted.
pub(crate) const DENIALS: &str = "denied scripts";

/// Returns the text of the servers' user file.
pub(crate) fn file() -> String {
    let line =
        |name| format!("{name} {HASH} read=b write=b read=q write=q read={name} write={name}\n");
    format!("default nopass read write admin\n{}", RESTRICTED.map(line).concat())
}

/// Returns whether an error says that the user lacks a permission.
pub(crate) fn is_denial(error: &[u8]) -> bool {
    String::from_utf8_lossy(error).contains("NOPERM")
}

/// The user as which a client logs in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum User {
    /// The default user, who needs no login and may do everything.
    Default,
    Restricted(&'static str),
}

impl User {
    /// Returns the user of client `number`.
    pub(crate) fn of_client(number: usize) -> Self {
        let name = RESTRICTED.get(number % (RESTRICTED.len() + 1));
        name.copied().map_or(Self::Default, Self::Restricted)
    }

    /// Returns a key that no other restricted user may use.
    pub(crate) fn own_key(self, rest: &str) -> String {
        match self {
            Self::Default => format!("default:{rest}"),
            Self::Restricted(name) => format!("{name}:{rest}"),
        }
    }

    /// Chooses the user whose receipt a script of this user writes. Usually that is this user.
    pub(crate) fn draw_owner(self, rng: &mut Rng) -> Self {
        if self == Self::Default || rng.u32(..TRESPASS_EVERY) > 0 {
            return self;
        }
        Self::of_client(rng.usize(..))
    }
}
