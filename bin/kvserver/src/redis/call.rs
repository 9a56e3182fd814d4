//! What a command is, and a command with its arguments, ready to run on a key's value.

use std::borrow::Cow;

use cluster::{Current, NewState};
use resp::{Arg, Protocol, Writer, parse_integer};

use super::change::Change;

/// The version of Redis whose replies are given. Clients choose their commands by it.
pub(crate) const REDIS_VERSION: &str = "7.0.15";

/// Why a command failed: the text of the error reply, with its first word in capitals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure(pub(crate) Cow<'static, str>);

/// The result of a command.
pub(crate) type Outcome<T> = Result<T, Failure>;

/// A function that carries out a command for one key. It writes the reply and returns the key's change.
pub(crate) type Run = fn(&Call<'_>, Option<Current<'_>>, &mut Writer<'_>) -> Outcome<Change>;

impl Failure {
    pub(crate) const NOT_AN_INTEGER: Self =
        Self(Cow::Borrowed("ERR value is not an integer or out of range"));
    pub(crate) const SYNTAX: Self = Self(Cow::Borrowed("ERR syntax error"));
    /// Clients repeat a command after some other errors by themselves, but not after a plain `ERR`.
    pub(crate) const NOT_ONE_SLOT: Self =
        Self(Cow::Borrowed("CROSSSLOT Keys in request don't hash to the same slot"));
}

impl From<&'static str> for Failure {
    fn from(text: &'static str) -> Self {
        Self(text.into())
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

/// Length of most replies to writes, such as numbers.
pub(super) const SHORT_REPLY_LEN: usize = 24;

/// A function that carries out a command for several keys. It writes the reply.
pub(crate) type RunSeveral = fn(&Call<'_>, &mut dyn Keyspace, &mut Writer<'_>) -> Outcome<()>;

/// How a command is carried out.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    /// It reads the key in argument 1.
    Read(Run),
    /// It may change the key in argument 1.
    Write(Run),
    /// It needs several keys.
    Several(RunSeveral),
    /// It is about the connection, the server or all keys.
    Session(Verb),
}

/// A command that is no function of keys alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the table below says what each does")]
pub(crate) enum Verb {
    Asking,
    Auth,
    ClientGetname,
    ClientId,
    ClientInfo,
    ClientList,
    ClientNoEvict,
    ClientReply,
    ClientSetinfo,
    ClientSetname,
    ClusterCountkeysinslot,
    ClusterInfo,
    ClusterKeyslot,
    ClusterMyid,
    ClusterNodes,
    ClusterShards,
    ClusterSlots,
    Command,
    CommandCount,
    CommandDocs,
    CommandGetkeys,
    CommandInfo,
    CommandList,
    ConfigGet,
    Dbsize,
    Discard,
    Echo,
    Eval,
    EvalRo,
    Evalsha,
    EvalshaRo,
    Exec,
    Flushall,
    Flushdb,
    Hello,
    Help,
    Info,
    Keys,
    Lastsave,
    Multi,
    Ping,
    Quit,
    Randomkey,
    Readonly,
    Readwrite,
    Reset,
    Scan,
    ScriptExists,
    ScriptFlush,
    ScriptLoad,
    Select,
    Time,
    Unwatch,
    Wait,
    Watch,
}

/// A command.
#[derive(Debug)]
pub(crate) struct Command {
    /// Its name in small letters, with its subcommand behind a bar.
    pub(crate) name: &'static str,
    /// The number of arguments, the name among them. If it is negative, there may be more.
    pub(crate) arity: i64,
    /// Words such as `readonly`.
    pub(crate) flags: &'static str,
    /// The first key, the last one (-1 is the last argument), and the distance between two.
    pub(crate) keys: (i64, i64, i64),
    pub(crate) kind: Kind,
    /// The group to which it belongs, and the version of Redis that first had it.
    pub(crate) group: &'static str,
    pub(crate) summary: &'static str,
}

/// Returns a command.
pub(super) const fn command(
    name: &'static str,
    arity: i64,
    flags: &'static str,
    keys: (i64, i64, i64),
    kind: Kind,
    group: &'static str,
    summary: &'static str,
) -> Command {
    Command { name, arity, flags, keys, kind, group, summary }
}

impl Command {
    /// Returns whether a request with this many arguments is complete.
    pub(crate) fn has_right_arity(&self, arg_count: usize) -> bool {
        let arg_count = i64::try_from(arg_count).unwrap_or(i64::MAX);
        if self.arity < 0 { arg_count >= -self.arity } else { arg_count == self.arity }
    }

    /// Returns whether it has this flag.
    pub(crate) fn is(&self, flag: &str) -> bool {
        self.flags.split(' ').any(|own| own == flag)
    }

    /// Returns the positions of the keys among this many arguments of a [`Call`], which has a subcommand as its first one.
    pub(crate) fn key_indexes(&self, arg_count: usize) -> impl Iterator<Item = usize> + use<> {
        let (first, last, step) = self.keys;
        let shift = i64::from(self.name.contains('|'));
        let position = |at: i64| usize::try_from(at).unwrap_or_default();
        let last = match last {
            ..0 => arg_count.saturating_sub(position(-last)),
            _ => position(last - shift),
        };
        let end = if first == 0 { 0 } else { (last + 1).min(arg_count) };
        (position(first - shift)..end).step_by(position(step).max(1))
    }
}

/// A look at the present value of a key.
pub(crate) type Look<'l> = &'l mut dyn FnMut(Option<Current<'_>>) -> Change;

/// Keys that a command can read and change.
pub(crate) trait Keyspace {
    /// Gives a key's value to `look`, which returns the key's change.
    fn look_at(&mut self, key: &[u8], look: Look<'_>) -> Outcome<()>;

    /// Moves the value of `from`, with its expiry, to another key.
    fn rename(&mut self, from: &[u8], to: &[u8]) -> Outcome<()>;

    /// Marks the present state, so that the changes that follow can be undone. Marks do not nest.
    fn set_savepoint(&mut self);

    /// Keeps or undoes the changes since the savepoint.
    fn end_savepoint(&mut self, is_undone: bool);
}

/// What a command needs to know besides its arguments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallContext {
    /// The time at which the command arrived, in milliseconds since 1970-01-01 UTC.
    pub(crate) now_ms: u64,
    pub(crate) protocol: Protocol,
    /// Longest key and longest value in bytes.
    pub(crate) key_len_max: usize,
    pub(crate) value_len_max: usize,
    /// Finds the commands that transactions and scripts contain.
    pub(crate) find: fn(&[u8]) -> Option<&'static Command>,
}

/// A command with its arguments.
#[derive(Clone, Debug)]
pub(crate) struct Call<'a> {
    pub(crate) command: &'static Command,
    /// The arguments, beginning with the command's name. Their number is right.
    pub(crate) args: Vec<Arg<'a>>,
    pub(crate) cx: CallContext,
}

impl Call<'_> {
    /// Returns an argument. The command's name is number 0.
    pub(crate) fn arg(&self, index: usize) -> &[u8] {
        self.args.get(index).map_or(&[], |arg| arg)
    }

    /// Returns the arguments from `index` on.
    pub(crate) fn args_from(&self, index: usize) -> &[Arg<'_>] {
        self.args.get(index..).unwrap_or_default()
    }

    /// Returns an argument as a number.
    pub(crate) fn integer(&self, index: usize) -> Outcome<i64> {
        parse_integer(self.arg(index)).ok_or(Failure::NOT_AN_INTEGER)
    }

    /// Returns an argument as a number of 32 bits.
    pub(crate) fn small_integer(&self, index: usize) -> Outcome<i32> {
        i32::try_from(self.integer(index)?).or(Err(
            "ERR value is out of range, value must between -2147483648 and 2147483647".into(),
        ))
    }

    /// Returns the key of a command for one key.
    pub(crate) fn key(&self) -> &[u8] {
        self.arg(1)
    }

    /// Returns whether it is a write that replies with the key's old value.
    pub(crate) fn returns_old_value(&self) -> bool {
        match self.command.name {
            "set" => self.args_from(3).iter().any(|arg| arg.eq_ignore_ascii_case(b"get")),
            name => matches!(name, "getset" | "getdel" | "getex"),
        }
    }

    /// Returns whether it runs a script.
    pub(crate) fn is_script(&self) -> bool {
        use Verb::{Eval, EvalRo, Evalsha, EvalshaRo};
        matches!(self.command.kind, Kind::Session(Eval | EvalRo | Evalsha | EvalshaRo))
    }

    /// Returns the keys among the arguments. For a script, these are the keys that it declares.
    pub(crate) fn named_keys(&self) -> impl Iterator<Item = &[u8]> {
        let count = if self.is_script() { self.integer(2).unwrap_or(0) } else { 0 };
        let declared = (3..self.args.len()).take(usize::try_from(count).unwrap_or(0));
        self.command.key_indexes(self.args.len()).chain(declared).map(|index| self.arg(index))
    }

    /// Checks the lengths of keys and of all other arguments, wherever the command comes from.
    pub(crate) fn check_lengths(&self) -> Outcome<()> {
        let CallContext { key_len_max, value_len_max, .. } = self.cx;
        for index in self.command.key_indexes(self.args.len()) {
            match self.arg(index).len() {
                0 => return Err("ERR a key has at least one byte".into()),
                len if len > key_len_max => {
                    return Err(format!("ERR a key has at most {key_len_max} bytes").into());
                }
                _ => {}
            }
        }
        match self.args.iter().all(|arg| arg.len() <= value_len_max.max(key_len_max)) {
            true => Ok(()),
            false => Err(format!("ERR a value has at most {value_len_max} bytes").into()),
        }
    }

    /// Returns the error for a time to live that is not allowed.
    pub(crate) fn invalid_expiry(&self) -> Failure {
        format!("ERR invalid expire time in '{}' command", self.command.name).into()
    }

    /// Returns the call with its own copy of the arguments.
    pub(crate) fn to_owned(&self) -> Call<'static> {
        let args = self.args.iter().map(|arg| Cow::Owned(arg.to_vec())).collect();
        Call { command: self.command, args, cx: self.cx }
    }

    /// Returns a value unless it has expired: one that has just been written may have.
    pub(super) fn alive<'c>(&self, current: Option<Current<'c>>) -> Option<Current<'c>> {
        current.filter(|current| {
            current.expires_at_ms.is_none_or(|expires_at_ms| expires_at_ms > self.cx.now_ms)
        })
    }

    /// Runs a command for one key: appends the reply to `out`, and returns the key's new state.
    pub(crate) fn run(&self, current: Option<Current<'_>>, out: &mut Vec<u8>) -> NewState {
        self.change(current, out).into_state(current)
    }

    /// Runs a command for one key: appends the reply to `out`, and returns the key's change.
    pub(super) fn change(&self, current: Option<Current<'_>>, out: &mut Vec<u8>) -> Change {
        let (Kind::Read(run) | Kind::Write(run)) = self.command.kind else {
            unreachable!("{} is no command for one key", self.command.name)
        };
        let begin = out.len();
        let mut writer = Writer::new(out, self.cx.protocol);
        let change = run(self, self.alive(current), &mut writer);
        change.unwrap_or_else(|Failure(text)| {
            out.truncate(begin);
            Writer::new(out, self.cx.protocol).error(text.as_bytes());
            Change::Same
        })
    }
}

/// Returns a length or a count as the number of a reply.
pub(crate) fn count(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
