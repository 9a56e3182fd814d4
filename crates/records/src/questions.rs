//! The table of all *questions*: the requests that servers send each other, other than forwarded
//! client requests.
//!
//! A row holds a question's first word, and the number of arguments that may follow. Rows are
//! grouped by the code that answers them. That code matches on its group's enum, so the compiler
//! detects a question without an answer, and a word that is used twice. Each group names the file
//! that describes its arguments and answers.
//!
//! A [`PrimaryQuestion`] is routed like a read. All other questions are broadcast, and a server
//! that does not know a question answers with an empty array. A new question may be used only from
//! a new format level on (R48).

use resp::Arg;

/// Defines an enum for each group of rows, and [`Question`] for all groups.
macro_rules! questions {
    ($(
        $(#[$group_doc:meta])*
        $group:ident($kind:ident) {
            $($(#[$doc:meta])* $name:ident = ($word:literal, $arg_counts:pat),)*
        }
    )*) => {
        /// A question of any group.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Question {
            $($(#[$group_doc])* $group($kind),)*
        }

        impl Question {
            /// Splits `words` into a question and its arguments. Returns `None` if the first word
            /// is unknown, or the number of arguments is wrong.
            #[must_use]
            pub fn split<'w, 'a>(words: &'w [Arg<'a>]) -> Option<(Self, &'w [Arg<'a>])> {
                let (word, args) = words.split_first()?;
                let (question, is_complete) = match &**word {
                    $($($word => (Self::$group($kind::$name), matches!(args.len(), $arg_counts)),)*)*
                    _ => return None,
                };
                is_complete.then_some((question, args))
            }
        }

        $(
            $(#[$group_doc])*
            #[derive(Clone, Copy, Debug, PartialEq, Eq)]
            pub enum $kind {
                $($(#[$doc])* $name,)*
            }

            impl $kind {
                /// Returns the question's first word.
                #[must_use]
                pub const fn word(self) -> &'static [u8] {
                    match self {
                        $(Self::$name => $word,)*
                    }
                }

                /// Like [`Question::split`], but compares only the words of this group.
                #[must_use]
                pub fn split<'w, 'a>(words: &'w [Arg<'a>]) -> Option<(Self, &'w [Arg<'a>])> {
                    let (word, args) = words.split_first()?;
                    match (&**word, args.len()) {
                        $(($word, $arg_counts) => Some((Self::$name, args)),)*
                        _ => None,
                    }
                }
            }
        )*
    };
}

questions! {
    /// A question for the primary of a slot: `execution/servers/answers.rs`.
    Primary(PrimaryQuestion) {
        /// Lists the keys of the primary's slots between two cursors.
        KeysFrom = (b"keysfrom", 4..),
        /// Lists the keys of one arc.
        Scan = (b"scan", 2..),
        /// Picks a random key of a pinned database.
        AnyKey = (b"anykey", _),
        /// Counts the keys of each slot.
        SlotSizes = (b"slotsizes", _),
        /// Waits until the writes that the primary has answered early are committed.
        SyncedTerms = (b"syncedterms", 1),
        /// Returns the smallest number of replicas that any slot has.
        ReplicaCount = (b"replicacount", 0),
        /// Searches an index.
        Search = (b"search", 1..),
        /// Makes the server reread the definitions of indexes.
        ReadIndexes = (b"readindexes", 0),
        /// Loads a script.
        LoadScript = (b"script|load", 1..=2),
    }

    /// A question about a server's Redis clients. `redis/peers/exchange.rs` answers the first
    /// three, and `redis/peers/requests.rs` the others.
    Clients(ClientsQuestion) {
        /// Delivers messages.
        Publish = (b"publish", _),
        /// Counts the subscribers of some names.
        SubscriberCounts = (b"count", 1..),
        /// Lists the names that have subscribers.
        SubscribedNames = (b"names", 2),
        /// Counts the subscribers that messages would reach.
        Receivers = (b"receivers", _),
        /// Lists all subscriptions.
        Subscriptions = (b"subscriptions", _),
        /// Describes the server as a master for Sentinel clients.
        Candidate = (b"candidate", _),
        /// Returns the addresses at which clients reach the server.
        Addresses = (b"addresses", _),
        /// Reports the sender's key counts.
        KeyCounts = (b"key-counts", _),
        /// Lists connections.
        ClientList = (b"client-list", _),
        /// Ends connections.
        ClientKill = (b"client-kill", _),
        /// Ends a client's blocking command.
        ClientUnblock = (b"client-unblock", _),
        /// Ends long scripts.
        ScriptKill = (b"script-kill", _),
        /// Counts the connections of each password.
        PasswordCounts = (b"password-counts", _),
        /// Reads the next page of an aggregation's cursor.
        CursorRead = (b"cursor-read", _),
        /// Deletes an aggregation's cursor.
        CursorDelete = (b"cursor-delete", _),
        /// Limits another question to the connections that its client may see.
        Within = (b"within", 2..),
    }

    /// A question about the settings, which is answered even if the sender is behind the fence:
    /// `execution/delivery/questions.rs`.
    Settings(SettingsQuestion) {
        /// Makes the server reread the settings.
        Changed = (b"eviction-changed", 0),
        /// Pauses eviction in some databases.
        Paused = (b"eviction-paused", 1),
        /// Asks which revision the server confirms.
        Confirmed = (b"settings-confirmed", 0),
    }

    /// A question about eviction and client-side caches: `execution/cache/questions.rs`.
    Cache(CacheQuestion) {
        /// Reports the server's data, disk and memory.
        Report = (b"eviction-report", 0),
        /// Reports the coldness of some keys: how little they are used.
        Coldness = (b"coldness", 1),
        /// Names the key that gets most requests.
        HotKey = (b"hot-key", 0),
        /// Reports whether a client has tracked keys recently.
        TrackingUsed = (b"tracking-used", 0),
    }

    /// A question for an operator's report: `execution/activity/gathering.rs`.
    Activity(ActivityQuestion) {
        /// Reports the statistics of each application.
        Stats = (b"application-stats", _),
        /// Lists an application's slow commands.
        SlowLog = (b"application-slowlog", 1..),
        /// Lists an application's largest collections.
        Largest = (b"application-largest", 1..),
        /// Counts the keys of databases without an owner.
        Unowned = (b"unowned-databases", _),
    }

    /// A question for a server's node: `node/feed/frames.rs` and `node/compaction/peers.rs`.
    Node(NodeQuestion) {
        /// Delivers a frame of keyspace events.
        Frame = (b"feed", 1),
        /// Exchanges the setting of keyspace events.
        Setting = (b"setting", 1),
        /// Executes a step of a compaction.
        Compact = (b"compact", 1..=2),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_needs_a_known_word_and_the_right_number_of_arguments() {
        let load = Some(Question::Primary(PrimaryQuestion::LoadScript));
        for (line, expected) in [
            ("script|load", None),
            ("script|load source", load),
            ("script|load source shop", load),
            ("script|load source shop more", None),
            ("hot-key", Some(Question::Cache(CacheQuestion::HotKey))),
            ("HOT-KEY", None),
            ("get k", None),
        ] {
            let words: Vec<Arg<'_>> = line.split(' ').map(|word| word.as_bytes().into()).collect();
            assert_eq!(Question::split(&words), expected.map(|it| (it, &words[1..])), "{line}");
            assert_eq!(PrimaryQuestion::split(&words).is_some(), expected == load, "{line}");
        }
    }
}
