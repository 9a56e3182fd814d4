//! Classifies error replies, using only words that are safe to show to anyone (R165).
//!
//! The ECS's web page, which shows these kinds of errors, requires no login. A script can use a key
//! as an error code, and an unknown command may be a password typed in the wrong place. So each
//! word of an `ErrorKind` comes from a fixed list, never from a client.

/// The codes of Ringcask's own errors.
const CODES: [&str; 22] = [
    "BUSY",
    "BUSYGROUP",
    "BUSYKEY",
    "CROSSSLOT",
    "ERR",
    "EXECABORT",
    "INVALIDOBJ",
    "LOADING",
    "MASTERDOWN",
    "NOAUTH",
    "NOGROUP",
    "NOPERM",
    "NOPROTO",
    "NOQUORUM",
    "NOREPLICAS",
    "NOSCRIPT",
    "NOTBUSY",
    "OOM",
    "TRYAGAIN",
    "UNBLOCKED",
    "WRONGPASS",
    "WRONGTYPE",
];

/// The placeholder for any code that is not in `CODES`.
const OTHER_CODE: &str = "OTHER";

/// The commands with which client libraries find out what a server offers.
const PROBES: [&str; 9] =
    ["acl", "client", "cluster", "command", "config", "hello", "module", "readonly", "sentinel"];

/// The commands of Redis's modules. Applications that need such a module fail with "unknown
/// command".
const MODULES: [&str; 8] =
    ["bf.*", "cf.*", "cms.*", "ft.*", "json.*", "tdigest.*", "topk.*", "ts.*"];

/// The search commands that Redis has and Ringcask lacks.
const LACKING_COMMANDS: [&str; 19] = [
    "ft.add",
    "ft.config",
    "ft.del",
    "ft.dictadd",
    "ft.dictdel",
    "ft.dictdump",
    "ft.drop",
    "ft.explain",
    "ft.explaincli",
    "ft.get",
    "ft.profile",
    "ft.spellcheck",
    "ft.sugadd",
    "ft.sugdel",
    "ft.sugget",
    "ft.suglen",
    "ft.syndump",
    "ft.synupdate",
    "ft.tagvals",
];

/// The search options, types and functions that Redis has and Ringcask lacks, spelled as in error
/// messages.
const LACKING_OPTIONS: &str = "DIALECT EXPANDER EXPLAINSCORE FILTER FORMAT GEOSHAPE HIGHLIGHT \
    INDEXALL INFIELDS INKEYS INT8 KNN LANGUAGE LANGUAGE_FIELD MAXTEXTFIELDS NOFIELDS NOFREQS NOHL \
    NOOFFSETS NOSTOPWORDS PAYLOAD PAYLOAD_FIELD PHONETIC SCORER SCORE_FIELD SKIPINITIALSCAN SLOP \
    SORTBY SUMMARIZE SVS-VAMANA TEMPORARY UINT8 WITHCURSOR WITHPAYLOADS WITHSORTKEYS COMBINE HLL \
    HLL_SUM geodistance matched_terms wildcard";

/// The code of an error reply, and the command that received it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErrorKind {
    /// The reply's first word.
    pub code: &'static str,
    /// The command's name, with any subcommand after `|`. `None` if the command is unknown.
    pub command: Option<&'static str>,
    /// The option that the reply reports as not supported.
    pub lacking: Option<&'static str>,
}

impl ErrorKind {
    /// Returns the kind of an error, whose `text` lacks the leading `-`. `command` is the name of
    /// the command's row, if it has one.
    pub(crate) fn of(command: Option<&'static str>, text: &[u8]) -> Self {
        let word = text.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        let code = CODES.into_iter().find(|code| code.as_bytes() == word).unwrap_or(OTHER_CODE);
        Self {
            code,
            command: command.or_else(|| listed_name_in(text)),
            lacking: lacking_option_in(text),
        }
    }

    /// Returns whether client libraries expect this error and ignore it.
    #[must_use]
    pub fn is_probe(self) -> bool {
        let Some(command) = self.command else { return false };
        match self.code {
            "ERR" | "NOAUTH" | "NOPERM" | "NOPROTO" => {
                PROBES.contains(&without_subcommand(command))
            }
            // Each worker creates its consumer group when it connects, and expects that the group
            // already exists.
            "BUSYGROUP" => true,
            _ => false,
        }
    }
}

/// Returns whether a word is the code of one of Ringcask's own errors.
pub(super) fn is_own_code(word: &str) -> bool {
    CODES.contains(&word)
}

/// Returns whether client libraries send a command to set up or check a connection.
pub(crate) fn is_handshake(command: &str) -> bool {
    let name = without_subcommand(command);
    matches!(name, "auth" | "info" | "ping" | "quit" | "select") || PROBES.contains(&name)
}

fn without_subcommand(command: &str) -> &str {
    command.split_once('|').map_or(command, |(name, _)| name)
}

/// Returns the option from `LACKING_OPTIONS` that an error reports as not supported.
fn lacking_option_in(text: &[u8]) -> Option<&'static str> {
    let subject = text.trim_ascii_end().strip_suffix(b" is not supported")?;
    let listed = |word| LACKING_OPTIONS.split(' ').find(|it| it.as_bytes() == word);
    subject.split(|byte| *byte == b' ').find_map(listed)
}

/// Returns the entry of `PROBES`, `LACKING_COMMANDS` or `MODULES` that an error reports as unknown.
fn listed_name_in(text: &[u8]) -> Option<&'static str> {
    let name = match text.strip_prefix(b"ERR unknown command '") {
        Some(rest) => rest.split(|byte| *byte == b'\'').next()?,
        // The error for an unknown subcommand ends with "Try CLIENT HELP."
        None => {
            text.trim_ascii_end().strip_suffix(b" HELP.")?.rsplit(|byte| *byte == b' ').next()?
        }
    };
    let is_named = |listed: &&str| match listed.strip_suffix('*') {
        Some(prefix) => {
            name.get(..prefix.len()).is_some_and(|it| it.eq_ignore_ascii_case(prefix.as_bytes()))
        }
        None => name.eq_ignore_ascii_case(listed.as_bytes()),
    };
    PROBES.into_iter().chain(LACKING_COMMANDS).chain(MODULES).find(is_named)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_contains_no_client_text_and_only_expected_errors_are_probes_r165() {
        for (row, text, code, command, is_probe) in [
            (Some("get"), "WRONGTYPE Operation\r\n", "WRONGTYPE", Some("get"), false),
            (Some("eval"), "SECRET\r\n", "OTHER", Some("eval"), false),
            (None, "ERR unknown command 'secret', with args", "ERR", None, false),
            (None, "ERR unknown command 'FT.secret', with args", "ERR", Some("ft.*"), false),
            (None, "ERR unknown command 'MODULE', with args", "ERR", Some("module"), true),
            (None, "ERR unknown subcommand 'x'. Try CLIENT HELP.\r\n", "ERR", Some("client"), true),
            (None, "ERR unknown subcommand 'x'. Try XINFO HELP.\r\n", "ERR", None, false),
            (Some("config|set"), "NOPERM no", "NOPERM", Some("config|set"), true),
            (Some("hello"), "WRONGPASS invalid", "WRONGPASS", Some("hello"), false),
            (Some("select"), "ERR DB index is out of range", "ERR", Some("select"), false),
        ] {
            let kind = ErrorKind::of(row, text.as_bytes());
            assert_eq!(
                (kind, kind.is_probe()),
                (ErrorKind { code, command, lacking: None }, is_probe),
                "{text}"
            );
        }
    }

    #[test]
    fn only_a_listed_command_or_option_is_named_as_lacking_r165() {
        for (text, lacking) in [
            ("ERR the option HIGHLIGHT is not supported\r\n", Some("HIGHLIGHT")),
            ("ERR the type GEOSHAPE of secret is not supported", Some("GEOSHAPE")),
            ("ERR the option SECRET is not supported", None),
            ("ERR SORTBY: `a` is no field of the index", None),
        ] {
            assert_eq!(ErrorKind::of(Some("ft.search"), text.as_bytes()).lacking, lacking);
        }
        let unknown = ErrorKind::of(None, b"ERR unknown command 'FT.SUGADD', with args");
        assert_eq!(unknown.command, Some("ft.sugadd"));
    }
}
