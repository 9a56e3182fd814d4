//! Splits the replication stream into changes: single commands, and whole transactions. This file
//! does no I/O.

use resp::{Limits, RequestReader};

use crate::connections::redis_databases::DatabaseMap;
use crate::keys::entry::End;

use super::documents::{self, EmptyDocuments};
use super::translate::{Translator, number};
use crate::migrations::checkpoint::Position;
use crate::writer::batches::Command;

/// No limits: Redis has already accepted the commands, and the target enforces its own limits.
const LIMITS: Limits = Limits { arg_count_max: usize::MAX, arg_len_max: usize::MAX };

/// Empties a database within a transaction, where the servers refuse `FLUSHDB`.
const FLUSH: &[u8] = b"for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('DEL', key) end";

/// One atomic change at the Redis: a command or a transaction.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Change {
    /// The target databases that the change flushes. Such a change holds no commands, and is
    /// idempotent.
    pub(super) flushed: Vec<u8>,
    /// The arguments of the change's `FUNCTION` commands, which cannot run inside a transaction at
    /// the target.
    pub(super) functions: Vec<Vec<Vec<u8>>>,
    pub(super) commands: Vec<Command>,
    pub(super) end: Position,
}

impl Change {
    pub(super) fn is_empty(&self) -> bool {
        self.flushed.is_empty() && self.functions.is_empty() && self.commands.is_empty()
    }

    /// Names a write that only a client can have made. Deletes do not count, because Redis itself
    /// deletes expired data.
    pub(super) fn client_write(&self) -> Option<String> {
        if !self.flushed.is_empty() {
            return Some("FLUSHDB".to_owned());
        }
        if !self.functions.is_empty() {
            return Some("FUNCTION".to_owned());
        }
        let is_delete =
            |command: &Command| ["DEL", "UNLINK", "HDEL"].iter().any(|it| command.is(it));
        self.commands.iter().find(|command| !is_delete(command)).map(Command::shown)
    }
}

/// The parser of the replication stream.
#[derive(Debug)]
pub(super) struct Units {
    reader: RequestReader,
    input: Vec<u8>,
    parsed_len: usize,
    /// When the last bytes of `input` arrived.
    received_at: End,
    databases: DatabaseMap,
    empty_documents: EmptyDocuments,
    position: Position,
    is_in_transaction: bool,
    change: Change,
}

impl Units {
    pub(super) fn new(
        position: Position,
        databases: DatabaseMap,
        empty_documents: EmptyDocuments,
    ) -> Self {
        Self {
            reader: RequestReader::new(LIMITS),
            input: Vec::new(),
            parsed_len: 0,
            received_at: End(0),
            databases,
            empty_documents,
            position,
            is_in_transaction: false,
            change: Change::default(),
        }
    }

    /// Appends input. Call this only after all complete changes in the earlier input have been
    /// returned.
    pub(super) fn feed(&mut self, bytes: &[u8], received_at: End) {
        self.received_at = received_at;
        self.input.drain(..std::mem::take(&mut self.parsed_len));
        self.input.extend_from_slice(bytes);
    }

    /// Returns the next change, or `None` if its bytes are incomplete. An error names the command.
    pub(super) fn next(&mut self) -> Result<Option<Change>, String> {
        loop {
            let mut words = Vec::new();
            let read = self.reader.read(self.input.split_at(self.parsed_len).1, &mut words);
            let read = read.map_err(|error| format!("cannot read the Redis's changes: {error}"))?;
            let Some(len) = read else { return Ok(None) };
            self.parsed_len += len;
            self.position.offset += len as u64;
            let Some((name, args)) = words.split_first() else { continue };
            let name = name.to_ascii_uppercase();
            let args: Vec<&[u8]> = args.iter().map(|arg| &**arg).collect();
            let source = self.position.database;
            let refusal = |why| format!("cannot apply {}: {why}", name.escape_ascii());
            let is_followed =
                |word| Ok::<_, String>(self.databases.target_of(number(word)?)?.is_some());
            match (name.as_slice(), args.as_slice()) {
                (b"MULTI", _) => self.is_in_transaction = true,
                (b"EXEC", _) => self.is_in_transaction = false,
                (b"SELECT", [database]) => {
                    self.position.database = number(database).map_err(refusal)?
                }
                // Skip these: subscribers are still connected to the Redis, and clients reload
                // their scripts.
                (b"PING" | b"REPLCONF" | b"PUBLISH" | b"SPUBLISH" | b"SCRIPT", _) => {}
                (b"FLUSHALL", _) => self.change.flushed = self.databases.targets(),
                (b"FLUSHDB", _) => {
                    self.change.flushed.extend(self.databases.target_of(source).unwrap_or(None))
                }
                (b"SWAPDB", [one, other])
                    if [is_followed(one), is_followed(other)] == [Ok(false), Ok(false)] => {}
                (b"FUNCTION", args) => {
                    self.change.functions.push(args.iter().map(|arg| arg.to_vec()).collect());
                }
                (b"SWAPDB", _) => {
                    return Err(refusal("Ringcask lacks it".to_owned()));
                }
                (b"EVAL" | b"EVALSHA", _) => {
                    return Err(refusal(
                        "the Redis must replicate the effects of scripts".to_owned(),
                    ));
                }
                _ => {
                    let out = &mut self.change.commands;
                    let count_before = out.len();
                    Translator::route(
                        &self.databases,
                        source,
                        self.received_at,
                        &name,
                        &args,
                        out,
                    )?;
                    if name.starts_with(b"JSON.") {
                        for command in out.split_off(count_before) {
                            out.extend(documents::translate(command, self.empty_documents));
                        }
                    }
                }
            }
            if !self.is_in_transaction {
                return Ok(Some(Change { end: self.position, ..std::mem::take(&mut self.change) }));
            }
            for database in self.change.flushed.drain(..) {
                self.change.commands.push(Command::new(database, &[b"EVAL", FLUSH, b"0"]));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(commands: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        for command in commands.split(',') {
            resp::write_request(
                &mut bytes,
                command.split(' ').map(str::as_bytes).collect::<Vec<_>>(),
            );
        }
        bytes
    }

    #[test]
    fn a_transaction_is_one_change_wherever_the_input_is_split() {
        let bytes = encode("multi,incr a,select 2,publish c m,incr b,exec");
        for cut in 0..bytes.len() {
            let mut units = Units::new(
                Position { offset: 7, database: 1 },
                DatabaseMap::default(),
                EmptyDocuments::Stay,
            );
            units.feed(&bytes[..cut], End(0));
            assert_eq!(units.next(), Ok(None));
            units.feed(&bytes[cut..], End(0));
            let change = units.next().unwrap().unwrap();
            let commands = [Command::new(1, &[b"INCR", b"a"]), Command::new(2, &[b"INCR", b"b"])];
            assert_eq!(change.commands, commands);
            assert_eq!(change.end, Position { offset: 7 + bytes.len() as u64, database: 2 });
        }
    }

    /// Translates a command in `database`, with database 0 mapped to 5, and 1 to 6.
    fn translate(database: u32, command: &str) -> Result<String, String> {
        let mut units = Units::new(
            Position { offset: 0, database },
            "0:5,1:6".parse().unwrap(),
            EmptyDocuments::Stay,
        );
        units.feed(&encode(command), End(2000));
        let commands = units.next()?.unwrap().commands;
        let texts: Vec<_> = commands.iter().map(|command| command.words.join(&b' ')).collect();
        let shifted = crate::migrations::deadlines::shift(7000).unwrap().to_string();
        Ok(String::from_utf8(texts.join(&b',')).unwrap().replace(&shifted, "<7000>"))
    }

    #[test]
    fn commands_get_shifted_deadlines_and_the_databases_of_the_target() {
        for (command, expected) in [
            ("set px ex ifeq px exat 7", "SET px ex PXAT <7000>"),
            ("set a b xx keepttl get", "SET a b KEEPTTL"),
            ("expireat a 7 gt", "PEXPIREAT a <7000>"),
            ("msetex 2 a 1 b 2 nx pxat 7000", "SET a 1 PXAT <7000>,SET b 2 PXAT <7000>"),
            ("hpexpireat h 7000 fields 1 nx gt", "HPEXPIREAT h <7000> gt FIELDS 1 nx"),
            ("hsetex h fnx fields 1 ex 1 exat 7", "HSET h ex 1,HPEXPIREAT h <7000> FIELDS 1 ex"),
            ("hgetdel h fields 2 a b", "HDEL h a b"),
            ("xadd s keepref maxlen = 1 limit 9 1-1 limit 2", "XADD s maxlen = 1 1-1 limit 2"),
            ("xtrim s minid = 5-0 limit 9", "XTRIM s minid = 5-0"),
            ("move a 1", "MOVE a 6"),
            ("move a 2", "DEL a"),
            ("copy db db db 1", "COPY db db DB 6 REPLACE"),
            ("copy a b replace db 2", ""),
            ("swapdb 2 3", ""),
        ] {
            assert_eq!(translate(0, command).as_deref(), Ok(expected));
        }
        assert_eq!(translate(2, "pfadd a b").as_deref(), Ok(""));
    }

    #[test]
    fn the_commands_of_search_indexes_are_skipped() {
        for command in [
            "FT.CREATE books SCHEMA a TAG",
            "_FT._CREATEIFNX books SCHEMA a TAG",
            "_FT._DROPINDEXIFX books _FORCEKEEPDOCS",
            "FT._ALTERIFNX books SCHEMA ADD b TAG",
            "ft.aliasupdate ringcask:follow books",
            "FT.SYNUPDATE books group a b",
            "_FT.DICTADD words a",
        ] {
            let commands = format!("multi,{command},del a,exec");
            assert_eq!(translate(0, &commands).as_deref(), Ok("DEL a"), "{command}");
        }
        assert!(translate(0, "FT.SUGADD words a 1").unwrap_err().contains("suggestions"));
    }

    #[test]
    fn a_time_to_live_from_an_old_redis_counts_from_its_arrival() {
        for command in
            ["expire a 5", "pexpire a 5000", "setex a 5 b", "psetex a 5000 b", "set a b ex 5"]
        {
            assert!(translate(0, command).unwrap().ends_with(" <7000>"), "{command}");
        }
    }

    #[test]
    fn a_group_advances_once_per_read_unless_the_redis_sends_its_read_counter() {
        let read = "multi,XCLAIM s g c 0 1-0 LASTID 1-0,XCLAIM s g c 0 2-0 LASTID 2-0";
        let counted = translate(0, &format!("{read},exec")).unwrap();
        assert!(counted.starts_with("XCLAIM s g c 0 1-0,XCLAIM s g c 0 2-0,EVAL "), "{counted}");
        assert!(counted.ends_with(" 1 s g c 2-0"), "{counted}");
        let told = translate(0, &format!("{read},XGROUP SETID s g 2-0 ENTRIESREAD 2,exec"));
        assert!(!told.unwrap().contains("EVAL"));
    }

    #[test]
    fn the_error_names_a_command_that_cannot_be_applied() {
        for (database, command) in [
            (2, "MOVE a 0"),
            (2, "COPY a b DB 1"),
            (2, "SWAPDB 2 0"),
            (2, "EVAL x 0"),
            (0, "SET ringcask:follow x"),
            (0, "SET a b SOON"),
            (0, "RESTORE k 0 x"),
            (0, "GETEX a EX 1"),
            (0, "PEXPIREAT a 40000000000000"),
            (0, "HSETEX h FIELDS 2 a 1"),
        ] {
            let start = format!("cannot apply {}", command.split(' ').next().unwrap());
            assert!(translate(database, command).unwrap_err().starts_with(&start), "{command}");
        }
    }
}
