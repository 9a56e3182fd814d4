//! Reads and changes the cluster's catalog of function libraries, of which this server keeps a
//! copy.

use std::sync::{Arc, Mutex, PoisonError};

use super::catalog::Catalog;
use crate::base::failure::Outcome;
use crate::base::flag::{Flag, Group, Origin};
use crate::base::memory_limits::MemoryTurn;
use crate::call::Call;
use crate::command::{Command, Run, command};
use crate::connection::session::{Context, Session};
use crate::eval::eval;
use crate::host::Connection;
use crate::system_keys::{self, LibraryKeys};

/// Maximum total size of all libraries. Each server keeps them in memory, and each change rewrites
/// them all.
const LEN_MAX: usize = 8 << 20;

/// Maximum total size of one application's libraries. There can be dozens of applications.
const APPLICATION_LEN_MAX: usize = 1 << 20;

/// The documentation group and the Redis version of the `FUNCTION` and `FCALL` commands.
pub(crate) const ORIGIN: Origin = Group::Scripting.since("7.0.0");

/// The flags of the commands that call a function.
pub(crate) const CALLS: &[Flag] = &[Flag::Script, Flag::AnyKeys, Flag::Function];

/// `FCALL` of a function with the flag `no-writes`, which any copy may answer.
static FCALL_OF_READ: Command =
    command("fcall", -3, &[Flag::ReadOnly, Flag::NoScript], (0, 0, 0), Run::Keys(eval), ORIGIN, "")
        .with_all(CALLS);

/// The catalog that this server has read last.
#[derive(Debug, Default)]
pub(crate) struct KnownCatalog {
    catalog: Mutex<Arc<Catalog>>,
    read_turn: MemoryTurn,
    change_turn: MemoryTurn,
}

/// The size of a catalog.
pub(crate) struct Size {
    pub(crate) library_count: usize,
    pub(crate) function_count: usize,
    /// The bytes of the sources.
    pub(crate) len: usize,
}

impl KnownCatalog {
    fn get(&self) -> Arc<Catalog> {
        Arc::clone(&self.catalog.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn set(&self, catalog: Catalog) -> Arc<Catalog> {
        let catalog = Arc::new(catalog);
        *self.catalog.lock().unwrap_or_else(PoisonError::into_inner) = Arc::clone(&catalog);
        catalog
    }

    pub(crate) fn size(&self) -> Size {
        let catalog = self.get();
        Size {
            library_count: catalog.libraries().count(),
            function_count: catalog.function_count(),
            len: catalog.libraries().map(|library| library.script.source.len()).sum(),
        }
    }
}

/// The catalog whose version was checked for the calls from one socket read.
#[derive(Debug)]
pub(crate) struct CheckedCatalog {
    /// The time at which those calls arrived.
    arrived_at_ms: u64,
    catalog: Arc<Catalog>,
}

impl Session {
    /// Returns this server's copy of the connection's catalog.
    fn functions(&self) -> &KnownCatalog {
        self.application().map_or(&self.shared.functions, |application| &application.functions)
    }

    fn library_keys(&self) -> LibraryKeys {
        LibraryKeys::of(self.libraries_name())
    }

    /// Returns the cluster's current catalog.
    pub(crate) fn read_catalog(
        &mut self,
        connection: &mut dyn Connection,
    ) -> Outcome<Arc<Catalog>> {
        self.checked_catalog = None;
        let functions = self.functions();
        let keys = self.library_keys();
        let version = system_keys::read(connection, self.cx, &keys.version)?;
        let present = || Some(functions.get()).filter(|known| known.version == version);
        if let Some(known) = present() {
            return Ok(known);
        }
        // Check again after taking the lock: another connection may have loaded the catalog
        // meanwhile.
        let _turn = functions.read_turn.take();
        if let Some(known) = present() {
            return Ok(known);
        }
        let stored = system_keys::read(connection, self.cx, &keys.libraries)?;
        let catalog = stored.map_or(Some(Catalog::default()), |it| Catalog::from_stored(&it));
        Ok(functions.set(catalog.ok_or("ERR the stored functions cannot be read")?))
    }

    /// Attaches the function's library to an `FCALL`. Calls that arrived together share one check
    /// of the catalog's version.
    pub(crate) fn attach_library(
        &mut self,
        call: &mut Call<'_>,
        connection: &mut dyn Connection,
    ) -> Outcome<()> {
        let arrived_at_ms = self.cx.now_ms;
        let catalog = match &self.checked_catalog {
            Some(checked) if checked.arrived_at_ms == arrived_at_ms => Arc::clone(&checked.catalog),
            _ => self.read_catalog(connection)?,
        };
        self.checked_catalog =
            Some(CheckedCatalog { arrived_at_ms, catalog: Arc::clone(&catalog) });
        let (library, function) = catalog.find(call.arg(1)).ok_or("ERR Function not found")?;
        match (call.command.is(Flag::ReadOnly), function.is_read_only()) {
            (true, false) => {
                return Err(
                    "ERR Can not execute a script with write flag using *_ro command.".into()
                );
            }
            (false, true) => call.command = &FCALL_OF_READ,
            (true, true) | (false, false) => {}
        }
        call.script = Some(Arc::clone(&library.script));
        Ok(())
    }
}

/// Changes the cluster's catalog, unless `change` fails.
pub(crate) fn change(
    cx: &mut Context<'_>,
    change: impl Fn(&mut Catalog) -> Outcome<()>,
) -> Outcome<()> {
    let shared = Arc::clone(&cx.session.shared);
    // All applications share one lock, which limits the memory that changes use.
    let _turn = shared.functions.change_turn.take();
    let keys = cx.session.library_keys();
    let len_max = if cx.session.application().is_some() { APPLICATION_LEN_MAX } else { LEN_MAX };
    let len_max = len_max.min(cx.session.cx.value_len_max);
    system_keys::until_written(|| {
        let old = cx.session.read_catalog(cx.connection)?;
        let mut new = Catalog::clone(&old);
        change(&mut new)?;
        // Skip the write if nothing changed: applications load their libraries whenever they start.
        if new.has_sources_of(&old) {
            return Ok(Some(()));
        }
        let version = format!("{:032x}", fastrand::u128(..)).into_bytes();
        new.version = Some(version.clone());
        let stored = new.to_stored();
        // Refuse only growth: a catalog that an application has adopted from the shared databases
        // may be over the limit, and must still be allowed to shrink.
        if stored.len() > len_max && stored.len() > old.to_stored().len() {
            return Err(format!("ERR all libraries have at most {len_max} bytes together").into());
        }
        let pairs = [[&keys.version[..], &version], [&keys.libraries, &stored]];
        if !system_keys::write_if(cx.connection, cx.session.cx, old.version.as_deref(), &pairs)? {
            return Ok(None);
        }
        cx.session.functions().set(new);
        Ok(Some(()))
    })
}

/// Copies the libraries of the clients without an application to an application's name, unless the
/// application has ever had libraries.
pub(crate) fn copy_shared(application: &str, cx: &mut Context<'_>) -> Outcome<()> {
    let call_cx = cx.session.cx;
    let shared = system_keys::read(cx.connection, call_cx, &LibraryKeys::of(None).libraries)?;
    let Some(stored) = shared else { return Ok(()) };
    let version = Catalog::from_stored(&stored).and_then(|catalog| catalog.version);
    let version = version.ok_or("ERR the stored functions cannot be read")?;
    let keys = LibraryKeys::of(Some(application));
    let pairs = [[&keys.version[..], &version], [&keys.libraries, &stored]];
    system_keys::write_if(cx.connection, call_cx, None, &pairs).map(drop)
}

/// Deletes the libraries that are stored under an application's name.
pub(crate) fn delete(application: &str, cx: &mut Context<'_>) -> Outcome<()> {
    let call_cx = cx.session.cx;
    let keys = LibraryKeys::of(Some(application));
    let pairs = [[&keys.version[..], b""], [&keys.libraries, b""]];
    system_keys::until_written(|| {
        let Some(version) = system_keys::read(cx.connection, call_cx, &keys.version)? else {
            return Ok(Some(()));
        };
        Ok(system_keys::write_if(cx.connection, call_cx, Some(&version), &pairs)?.then_some(()))
    })
}
