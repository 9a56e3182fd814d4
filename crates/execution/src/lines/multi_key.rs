//! The requests `txn` and `snapshot`: parses them, and refuses those that must not run.

use access::{Denial, Login, Need};
use bitcask::reserved::is_reserved;
use node::MultiKey;
use protocol::{Dialect, Limits, MultiKeyError, MultiKeyReply, Snapshot, Transaction};

use super::permissions::{self, RESERVED, RESERVED_VALUE};

/// Returns the request in `line`, or the reply that refuses it; `None` unless the line is a `txn`
/// or a `snapshot`.
pub(super) fn accept<'a>(
    line: &'a [u8],
    dialect: Dialect,
    limits: &Limits,
    login: &Login,
) -> Option<Result<MultiKey<'a>, Vec<u8>>> {
    let mut out = Vec::new();
    let (parsed, refusal): (_, fn(_) -> _) = match Transaction::parse(line, dialect, limits) {
        Some(parsed) => (parsed.map(MultiKey::Transaction), MultiKeyReply::TxnError),
        None => {
            let parsed = Snapshot::parse(line, dialect, limits)?;
            (parsed.map(MultiKey::Snapshot), MultiKeyReply::SnapshotError)
        }
    };

    // Check the permissions, and refuse the keys and values that the store reserves.
    match parsed {
        Err(MultiKeyError::Malformed(error)) => error.encode_into(dialect, &mut out),
        Err(error) => refusal(error.to_string().into()).encode_into(&mut out),
        Ok(request) => match check(login, &request) {
            Err(Denial::NoLogin) => {
                permissions::error(Denial::NoLogin).encode_into(Dialect::Native, &mut out);
            }
            Err(denial) => refusal(denial.to_string().into()).encode_into(&mut out),
            Ok(()) if request.keys().any(is_reserved) => {
                refusal(RESERVED.into()).encode_into(&mut out);
            }
            Ok(()) if request.has_reserved_value() => {
                refusal(RESERVED_VALUE.into()).encode_into(&mut out);
            }
            Ok(()) => return Some(Ok(request)),
        },
    }
    Some(Err(out))
}

fn check(login: &Login, request: &MultiKey<'_>) -> Result<(), Denial> {
    login.check(Need::Database(0))?;
    let MultiKey::Transaction(Transaction { conditions, changes, .. }) = request else {
        login.check(Need::Command("mget"))?;
        return request.keys().try_for_each(|key| login.check(Need::Read(key)));
    };
    login.check(Need::Command("multi"))?;
    login.check(Need::Command("exec"))?;
    // Read or write permission suffices for a condition, because a writer can learn a key's version
    // from `with if=` anyway.
    let may_see = |key| login.check(Need::Write(key)).or_else(|_| login.check(Need::Read(key)));
    conditions.iter().try_for_each(|(key, _)| may_see(key))?;
    changes.iter().try_for_each(|change| {
        login.check(Need::Command(if change.value.is_some() { "set" } else { "del" }))?;
        login.check(Need::Write(&change.key))
    })
}
