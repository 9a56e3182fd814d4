//! Adds, changes and drops the definitions of a database's indexes.

use std::sync::Arc;

use super::catalog::{
    Definition, VERSION_KEY, databases_of, definitions_key, new_version, to_stored,
};
use crate::base::failure::Outcome;
use crate::call::CallContext;
use crate::connection::session::Context;
use crate::system_keys;

/// Maximum number of indexes in a database. A server checks each write against all of them.
const COUNT_MAX: usize = 256;

/// Maximum size of a database's definitions. Every server keeps them in memory.
const LEN_MAX: usize = 256 << 10;

/// Changes the definitions of a stored database, unless `change` fails.
pub(crate) fn change(
    database: u8,
    call_cx: CallContext,
    cx: &mut Context<'_>,
    change: impl Fn(&mut Vec<Arc<Definition>>) -> Outcome<()>,
) -> Outcome<()> {
    let len_max = LEN_MAX.min(call_cx.value_len_max);
    let has_changed = system_keys::until_written(|| {
        let catalog = cx.session.shared.indexes.read(cx.servers(), call_cx)?;
        let mut definitions: Vec<_> = catalog.of_database(database).cloned().collect();
        let old = to_stored(&definitions);
        change(&mut definitions)?;
        let stored = to_stored(&definitions);
        if stored == old {
            return Ok(Some(false));
        }
        if stored.len() > old.len() && (stored.len() > len_max || definitions.len() > COUNT_MAX) {
            let limits = format!("{COUNT_MAX} indexes, whose definitions have {len_max} bytes");
            return Err(format!("ERR a database has at most {limits} together").into());
        }
        let old_version = catalog.version.as_deref();
        let others = databases_of(old_version)? & !(1 << database);
        let version = new_version(others | u64::from(!stored.is_empty()) << database);
        let pairs = [[VERSION_KEY, &version], [&definitions_key(database), &stored]];
        Ok(system_keys::write_if(cx.connection, call_cx, old_version, &pairs)?.then_some(true))
    })?;
    if has_changed {
        cx.servers().caches().indexes().announce();
    }
    Ok(())
}

/// Drops all indexes of some stored databases.
pub(crate) fn drop_all(databases: u64, call_cx: CallContext, cx: &mut Context<'_>) -> Outcome<()> {
    let catalog = cx.session.shared.indexes.read(cx.servers(), call_cx)?;
    for database in
        record_names::databases_in(databases & databases_of(catalog.version.as_deref())?)
    {
        change(database, call_cx, cx, |definitions| {
            definitions.clear();
            Ok(())
        })?;
    }
    Ok(())
}
