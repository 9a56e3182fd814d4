//! Commands about the connection: `PING`, `HELLO`, `CLIENT`, `SELECT` and their like.

use access::{DEFAULT_USER, LoginError};
use net::{Next, Replies};
use protocol::Credentials;
use resp::{Protocol, parse_integer};

use super::redis_session::{RedisSession, ReplyMode, TOO_MANY_CLIENTS};
use super::transaction_state::Transaction;
use crate::redis::call::{Call, Failure, REDIS_VERSION, Verb};

impl RedisSession {
    /// Answers a command that is no function of keys.
    pub(super) fn answer_session(
        &mut self,
        verb: Verb,
        call: &Call<'_>,
        replies: &mut Replies,
    ) -> Next {
        match verb {
            Verb::Multi | Verb::Exec | Verb::Discard | Verb::Watch | Verb::Unwatch => {
                self.answer_transaction(verb, call, replies);
            }
            Verb::Eval | Verb::EvalRo | Verb::Evalsha | Verb::EvalshaRo => {
                self.eval(verb, call, replies);
            }
            Verb::ScriptLoad | Verb::ScriptExists | Verb::ScriptFlush => {
                self.answer_scripts(verb, call, replies);
            }
            Verb::Quit => {
                self.writer(replies).simple("OK");
                return Next::Close;
            }
            Verb::Ping | Verb::Echo => self.echo(call, replies),
            Verb::Hello => return self.hello(call, replies),
            Verb::Auth => return self.auth(call, replies),
            Verb::Select => self.select(call, replies),
            Verb::Reset => {
                self.transaction = Transaction::default();
                self.set_protocol(Protocol::Resp2);
                self.reply_mode = ReplyMode::On;
                self.login.log_out();
                self.registration
                    .change(|info| (info.name, info.user) = (Vec::new(), DEFAULT_USER.into()));
                self.writer(replies).simple("RESET");
            }
            Verb::ClientId => self.writer(replies).integer(self.registration.info.id),
            Verb::ClientGetname => match self.registration.info.name.as_slice() {
                [] => self.writer(replies).null(),
                name => self.writer(replies).bulk(name),
            },
            Verb::ClientSetname => self.set_name(call.arg(1), replies),
            Verb::ClientSetinfo => self.set_library(call, replies),
            Verb::ClientInfo => {
                let mut line = Vec::new();
                self.registration.info.write(&mut line);
                self.verbatim(&line, replies);
            }
            Verb::ClientList => self.list_clients(call, replies),
            Verb::ClientReply => self.set_reply_mode(call, replies),
            Verb::ClientNoEvict => match call.arg(1).to_ascii_lowercase().as_slice() {
                b"on" | b"off" => self.writer(replies).simple("OK"),
                _ => self.writer(replies).error("ERR syntax error"),
            },
            _ => self.answer_server(verb, call, replies),
        }
        Next::Continue
    }

    /// `CLIENT LIST [TYPE type | ID id …]`. All clients are of the type `normal`.
    fn list_clients(&self, call: &Call<'_>, replies: &mut Replies) {
        let mut ids = None;
        match call.args_from(1) {
            [] => {}
            [option, kind] if option.eq_ignore_ascii_case(b"type") => {
                match kind.to_ascii_lowercase().as_slice() {
                    b"normal" => {}
                    b"master" | b"replica" | b"slave" | b"pubsub" => ids = Some(Vec::new()),
                    _ => {
                        let kind = String::from_utf8_lossy(kind);
                        return self
                            .writer(replies)
                            .error(format!("ERR Unknown client type '{kind}'"));
                    }
                }
            }
            [option, given @ ..] if option.eq_ignore_ascii_case(b"id") && !given.is_empty() => {
                ids = given.iter().map(|id| parse_integer(id)).collect();
                if ids.is_none() {
                    return self.writer(replies).error("ERR Invalid client ID");
                }
            }
            _ => return self.writer(replies).error("ERR syntax error"),
        }
        let mut lines = Vec::new();
        for info in self.node.redis.clients.list() {
            if ids.as_ref().is_none_or(|ids| ids.contains(&info.id)) {
                info.write(&mut lines);
            }
        }
        self.verbatim(&lines, replies);
    }

    fn verbatim(&self, text: &[u8], replies: &mut Replies) {
        self.writer(replies).verbatim(&String::from_utf8_lossy(text));
    }

    fn echo(&self, call: &Call<'_>, replies: &mut Replies) {
        let mut writer = self.writer(replies);
        match call.args_from(1) {
            [] => writer.simple("PONG"),
            [text] => writer.bulk(text),
            _ => writer.error("ERR wrong number of arguments for 'ping' command"),
        }
    }

    fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
        let number = if protocol == Protocol::Resp3 { 3 } else { 2 };
        self.registration.change(|info| info.protocol_number = number);
    }

    /// `HELLO [version [AUTH user password] [SETNAME name]]`.
    fn hello(&mut self, call: &Call<'_>, replies: &mut Replies) -> Next {
        match self.take_hello_options(call, replies) {
            Ok(protocol) => self.greet(protocol, replies),
            Err(error) => return self.refuse_login(&error, replies),
        }
        Next::Continue
    }

    /// Logs in and sets the name as `HELLO` says. Returns the protocol that it asks for, or the error.
    fn take_hello_options(
        &mut self,
        call: &Call<'_>,
        replies: &mut Replies,
    ) -> Result<Protocol, String> {
        let protocol = match call.args.get(1).map(|version| parse_integer(version)) {
            None => self.protocol,
            Some(Some(2)) => Protocol::Resp2,
            Some(Some(3)) => Protocol::Resp3,
            Some(Some(_)) => return Err("NOPROTO unsupported protocol version".into()),
            Some(None) => {
                return Err("ERR Protocol version is not an integer or out of range".into());
            }
        };
        let mut options = call.args_from(2);
        loop {
            options = match options {
                [] if self.login.is_pending() => return Err(HELLO_NEEDS_LOGIN.into()),
                [] => return Ok(protocol),
                [option, user, password, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                    self.log_in(user, password, replies)?;
                    rest
                }
                [option, given, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                    if !is_name(given) {
                        return Err(INVALID_NAME.into());
                    }
                    self.registration.change(|info| info.name = given.to_vec());
                    rest
                }
                [option, ..] => {
                    let option = String::from_utf8_lossy(option);
                    return Err(format!("ERR Syntax error in HELLO option '{option}'"));
                }
            }
        }
    }

    /// Switches to `protocol`, and answers `HELLO` in it.
    fn greet(&mut self, protocol: Protocol, replies: &mut Replies) {
        self.set_protocol(protocol);
        let id = self.registration.info.id;
        let mode = if self.node.is_standalone() { "standalone" } else { "cluster" };
        let mut writer = self.writer(replies);
        writer.map(7);
        for (name, value) in [("server", "redis"), ("version", REDIS_VERSION)] {
            writer.bulk(name);
            writer.bulk(value);
        }
        writer.bulk("proto");
        writer.integer(if protocol == Protocol::Resp3 { 3 } else { 2 });
        writer.bulk("id");
        writer.integer(id);
        for (name, value) in [("mode", mode), ("role", "master")] {
            writer.bulk(name);
            writer.bulk(value);
        }
        writer.bulk("modules");
        writer.array(0);
    }

    /// `AUTH [user] password`.
    fn auth(&mut self, call: &Call<'_>, replies: &mut Replies) -> Next {
        let outcome = match call.args_from(1) {
            [password] if self.login.has_users() => {
                self.log_in(DEFAULT_USER.as_bytes(), password, replies)
            }
            [_] => Err(NO_PASSWORD),
            [user, password] => self.log_in(user, password, replies),
            _ => Err("ERR syntax error"),
        };
        match outcome {
            Ok(()) => self.writer(replies).simple("OK"),
            Err(error) => return self.refuse_login(error, replies),
        }
        Next::Continue
    }

    /// Logs in. Without users, everybody is the user `default`, with any password.
    fn log_in(
        &mut self,
        user: &[u8],
        password: &[u8],
        replies: &mut Replies,
    ) -> Result<(), &'static str> {
        if !self.login.has_users() && user == DEFAULT_USER.as_bytes() {
            return Ok(());
        }
        let credentials = Credentials::new(String::from_utf8_lossy(user), password);
        match self.login.log_in(&credentials, &|| replies.has_peer_ended()) {
            Ok(()) => replies.limit_stranger(false),
            // Client libraries connect again after this error, and take most others for a wrong password.
            Err(LoginError::Unchecked) => return Err(TOO_MANY_CLIENTS),
            Err(LoginError::Wrong | LoginError::NoUsers) => return Err(WRONG_PASSWORD),
        }
        self.registration.change(|info| info.user.clone_from(&credentials.user));
        Ok(())
    }

    /// Answers with `error`. The connection is closed if its password was not checked.
    fn refuse_login(&self, error: &str, replies: &mut Replies) -> Next {
        self.writer(replies).error(error);
        if error == TOO_MANY_CLIENTS { Next::Close } else { Next::Continue }
    }

    /// There is only database 0.
    fn select(&self, call: &Call<'_>, replies: &mut Replies) {
        let mut writer = self.writer(replies);
        match call.small_integer(1) {
            Ok(0) => writer.simple("OK"),
            Ok(_) => writer.error("ERR DB index is out of range"),
            Err(Failure(text)) => writer.error(text.as_bytes()),
        }
    }

    fn set_name(&mut self, name: &[u8], replies: &mut Replies) {
        if !is_name(name) {
            return self.writer(replies).error(INVALID_NAME);
        }
        self.registration.change(|info| info.name = name.to_vec());
        self.writer(replies).simple("OK");
    }

    fn set_library(&mut self, call: &Call<'_>, replies: &mut Replies) {
        let (option, text) = (call.arg(1).to_ascii_lowercase(), call.arg(2));
        let index = match option.as_slice() {
            b"lib-name" => 0,
            b"lib-ver" => 1,
            _ => {
                let option = String::from_utf8_lossy(call.arg(1));
                let text = format!("ERR Unrecognized option '{option}'");
                return self.writer(replies).error(text);
            }
        };
        if !is_name(text) {
            let option = String::from_utf8_lossy(&option);
            let text =
                format!("ERR {option} cannot contain spaces, newlines or special characters.");
            return self.writer(replies).error(text);
        }
        self.registration.change(|info| {
            if let Some(place) = info.library.get_mut(index) {
                *place = text.to_vec();
            }
        });
        self.writer(replies).simple("OK");
    }

    fn set_reply_mode(&mut self, call: &Call<'_>, replies: &mut Replies) {
        match call.arg(1).to_ascii_lowercase().as_slice() {
            b"on" => {
                self.reply_mode = ReplyMode::On;
                self.writer(replies).simple("OK");
            }
            b"off" => self.reply_mode = ReplyMode::Off,
            b"skip" if self.reply_mode == ReplyMode::On => self.reply_mode = ReplyMode::SkipNext,
            b"skip" => {}
            _ => self.writer(replies).error("ERR syntax error"),
        }
    }
}

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";

const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?";

const HELLO_NEEDS_LOGIN: &str = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time";

const INVALID_NAME: &str =
    "ERR Client names cannot contain spaces, newlines or special characters.";

/// Returns whether the text has only visible ASCII characters.
fn is_name(text: &[u8]) -> bool {
    text.iter().all(u8::is_ascii_graphic)
}
