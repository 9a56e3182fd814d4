//! `put`, `get`, `delete` and `commit` in an application's database 0, implemented with Redis
//! commands.

use std::io;
use std::time::Duration;

use resp::Reply;
use terminal::answer::Answer;
use terminal::exit_status::Status;
use terminal::show;
use transfer::connections::redis_connection::{RedisConnection, is_in_doubt, refused};

/// A new value with its time to live, or `None` for a delete.
pub(crate) type Change<'c> = Option<(&'c [u8], Option<Duration>)>;

/// What a transaction expects of a key.
#[derive(Debug)]
pub(crate) enum Condition {
    /// The key exists.
    Present,
    /// The key does not exist.
    Absent,
    /// The key holds this value.
    Value(Vec<u8>),
}

/// Returns a key's value.
pub(crate) fn get(connection: &mut RedisConnection, key: &[u8]) -> Result<Option<Vec<u8>>, Answer> {
    let value = connection.call(&[b"GET", key], |reply| match reply {
        Reply::Bulk(value) => Some(Some(value.to_vec())),
        Reply::Null => Some(None),
        _ => None,
    });
    value.map_err(|error| {
        if !error.to_string().starts_with("WRONGTYPE") {
            return error.into();
        }
        let message = format!("{} is no string; `show` shows it", show::key(key));
        Answer::failed(Status::Refused, message)
    })
}

/// Makes one change, and returns whether the key existed.
pub(crate) fn change(
    connection: &mut RedisConnection,
    key: &[u8],
    change: Change<'_>,
) -> Result<bool, Answer> {
    connection.call(&[b"MULTI"], |_| Some(()))?;
    connection.add(&[b"EXISTS", key]);
    queue(connection, key, change);
    let numbers = execute(connection, 2)?;
    Ok(numbers.first() == Some(&1))
}

/// Applies all `changes` atomically if all `conditions` hold, and otherwise none.
pub(crate) fn commit<'c>(
    connection: &mut RedisConnection,
    conditions: &[(Vec<u8>, Condition)],
    changes: impl ExactSizeIterator<Item = (&'c [u8], Change<'c>)>,
) -> Result<(), Answer> {
    for (key, condition) in conditions {
        // `WATCH` aborts the commit if the key changes after this check.
        connection.call(&[b"WATCH", key], |_| Some(()))?;
        if !holds(connection, key, condition)? {
            let message = format!("{}: it is not as expected; nothing was done", show::key(key));
            return Err(Answer::failed(Status::Refused, message));
        }
    }
    connection.call(&[b"MULTI"], |_| Some(()))?;
    let queued_count = changes.len();
    changes.for_each(|(key, change)| queue(connection, key, change));
    execute(connection, queued_count).map(drop)
}

fn holds(
    connection: &mut RedisConnection,
    key: &[u8],
    condition: &Condition,
) -> Result<bool, Answer> {
    if let Condition::Value(value) = condition {
        return Ok(get(connection, key)?.as_ref() == Some(value));
    }
    let exists = connection.call(&[b"EXISTS", key], number)? == 1;
    Ok(exists == matches!(condition, Condition::Present))
}

fn queue(connection: &mut RedisConnection, key: &[u8], change: Change<'_>) {
    match change {
        Some((value, Some(ttl))) => {
            let ms = ttl.as_nanos().div_ceil(1_000_000).to_string();
            connection.add(&[b"SET", key, value, b"PX", ms.as_bytes()])
        }
        Some((value, None)) => connection.add(&[b"SET", key, value]),
        None => connection.add(&[b"DEL", key]),
    };
}

/// Sends the queued commands, and then `EXEC`. Returns the integers among their replies.
fn execute(connection: &mut RedisConnection, queued_count: usize) -> Result<Vec<i64>, Answer> {
    // Read the replies even if sending fails: a server that refuses a long value says why before it
    // closes the connection.
    let sent = connection.send();
    for _ in 0..queued_count {
        if let Some(error) = connection.reply(error_in)? {
            return Err(error.into());
        }
    }
    sent?;
    // A failure up to here has changed nothing, because no change takes effect before `EXEC`.
    let executed = connection.call(&[b"EXEC"], |reply| match reply {
        Reply::Array(replies) => {
            let numbers: Vec<i64> = replies.iter().filter_map(number).collect();
            Some(Some((numbers, replies.iter().find_map(error_in))))
        }
        Reply::Null => Some(None),
        _ => None,
    });
    match executed {
        Ok(Some((numbers, None))) => Ok(numbers),
        Ok(Some((_, Some(error)))) => {
            Err(Answer::failed(Status::Unknown, format!("{error}; other changes may be made")))
        }
        Ok(None) => Err(Answer::failed(Status::Refused, "a key has changed; nothing was done")),
        Err(error) if is_in_doubt(&error) => {
            let advice = "it may or may not take effect: `get` shows whether it did";
            Err(Answer::failed(Status::Unknown, format!("{error}; {advice}")))
        }
        Err(error) => Err(error.into()),
    }
}

fn number(reply: &Reply<'_>) -> Option<i64> {
    if let Reply::Integer(number) = reply { Some(*number) } else { None }
}

fn error_in(reply: &Reply<'_>) -> Option<io::Error> {
    let Reply::Error(why) = reply else { return None };
    Some(refused(Some(String::from_utf8_lossy(why).into_owned())))
}
