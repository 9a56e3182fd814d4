//! LMDB, through the `heed` crate: a copy-on-write B+tree in a memory map, written in C.
//!
//! Neither data nor meta pages are synced. Each put and each get is its own transaction, because
//! only that makes a put visible and lets a get see the newest value. Gets read values in the map,
//! without a copy.
//!
//! LMDB is measured twice. By default it writes pages with system calls. With `WRITE_MAP` it writes
//! straight to the map; its documentation warns that a stray pointer anywhere in the process can
//! then destroy the database.

#![expect(
    unsafe_code,
    reason = "whoever maps a file must promise that nobody else changes it: a fresh folder of this process"
)]

use std::path::Path;

use heed::types::Bytes;
use heed::{CommitOrAbort, Database, Env, EnvFlags, EnvOpenOptions};

use super::{Check, Engine, Session};
use crate::Result;
use crate::load::{Key, Value};

/// Length of the map, in bytes: more than the benchmark ever writes.
const MAP_LEN: usize = 16 << 30;

struct Lmdb {
    env: Env,
    database: Database<'static, Bytes, Bytes>,
}

/// Opens the environment in `folder`. Pages are written with system calls.
pub(super) fn open(folder: &Path) -> Result<Box<dyn Engine>> {
    open_with(folder, EnvFlags::empty())
}

/// Opens the environment in `folder`. Pages are written directly to the memory map.
pub(super) fn open_mapped(folder: &Path) -> Result<Box<dyn Engine>> {
    open_with(folder, EnvFlags::WRITE_MAP)
}

fn open_with(folder: &Path, more: EnvFlags) -> Result<Box<dyn Engine>> {
    let mut options = EnvOpenOptions::new();
    options.map_size(MAP_LEN);
    let flags = EnvFlags::NO_SYNC | EnvFlags::NO_META_SYNC | more;
    // SAFETY: the folder was made for this run, nobody else opens it, and nothing here writes outside of its values.
    let env = unsafe { options.flags(flags).open(folder)? };
    let created = env.create_databases_and_commit(env.write_txn()?, |opener, transaction| {
        opener.create_database(transaction, None).map(CommitOrAbort::<_, ()>::Commit)
    });
    let database = created?.unwrap_commit();
    Ok(Box::new(Lmdb { env, database }))
}

impl Engine for Lmdb {
    fn session(&self) -> Result<Box<dyn Session + '_>> {
        Ok(Box::new(self))
    }
}

impl Session for &Lmdb {
    fn put(&mut self, key: &Key, value: &Value) -> Result<()> {
        let mut transaction = self.env.write_txn()?;
        self.database.put(&mut transaction, key, value)?;
        Ok(transaction.commit()?)
    }

    fn get(&mut self, key: &Key, check: Check<'_>) -> Result<()> {
        let transaction = self.env.read_txn()?;
        check(self.database.get(&transaction, key)?)
    }
}
