//! Reads and changes the cluster's catalog, of which this server keeps a copy.

use std::sync::{Arc, Mutex, PoisonError};

use super::catalog::Catalog;
use super::commands::FCALL_OF_READ;
use crate::call::{Call, Outcome};
use crate::connection::session::{Context, Session};
use crate::flag::Flag;
use crate::host::Connection;
use crate::memory_limits::MemoryTurn;
use crate::system_keys::{self, LIBRARIES_KEY, LIBRARIES_VERSION_KEY};

/// Most bytes of all libraries. Each server has them in memory, and each change writes them all.
const LEN_MAX: usize = 8 << 20;

/// The catalog that this server has read last.
#[derive(Debug, Default)]
pub(crate) struct KnownCatalog {
    catalog: Mutex<Arc<Catalog>>,
    read_turn: MemoryTurn,
    change_turn: MemoryTurn,
}

/// How much a catalog has.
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

/// The catalog by which the calls of one read of a socket go.
#[derive(Debug)]
pub(crate) struct CheckedCatalog {
    /// The time of arrival of those calls.
    arrived_at_ms: u64,
    catalog: Arc<Catalog>,
}

impl Session {
    /// Returns the cluster's present catalog.
    pub(super) fn read_catalog(
        &mut self,
        connection: &mut dyn Connection,
    ) -> Outcome<Arc<Catalog>> {
        self.checked_catalog = None;
        let functions = &self.shared.functions;
        if !self.cx.has_newer_commands {
            return Ok(functions.get());
        }
        let version = system_keys::read(connection, self.cx, LIBRARIES_VERSION_KEY)?;
        let present = || Some(functions.get()).filter(|known| known.version == version);
        if let Some(known) = present() {
            return Ok(known);
        }
        // Another connection may read it meanwhile.
        let _turn = functions.read_turn.take();
        if let Some(known) = present() {
            return Ok(known);
        }
        let stored = system_keys::read(connection, self.cx, LIBRARIES_KEY)?;
        let catalog = stored.map_or(Some(Catalog::default()), |it| Catalog::from_stored(&it));
        Ok(self.shared.functions.set(catalog.ok_or("ERR the stored functions cannot be read")?))
    }

    /// Gives an `FCALL` its library. Calls that have arrived together share one look at the version.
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
pub(super) fn change(
    cx: &mut Context<'_>,
    change: impl Fn(&mut Catalog) -> Outcome<()>,
) -> Outcome<()> {
    let shared = Arc::clone(&cx.session.shared);
    let _turn = shared.functions.change_turn.take();
    system_keys::until_written(|| {
        let old = cx.session.read_catalog(cx.connection)?;
        let mut new = Catalog::clone(&old);
        change(&mut new)?;
        // Applications load their libraries whenever they start.
        if new.has_sources_of(&old) {
            return Ok(Some(()));
        }
        let version = format!("{:032x}", fastrand::u128(..)).into_bytes();
        new.version = Some(version.clone());
        let stored = new.to_stored();
        let len_max = LEN_MAX.min(cx.session.cx.value_len_max);
        if stored.len() > len_max {
            return Err(format!("ERR all libraries have at most {len_max} bytes together").into());
        }
        let pairs = [[LIBRARIES_VERSION_KEY, &version], [LIBRARIES_KEY, &stored]];
        if !system_keys::write_if(cx.connection, cx.session.cx, old.version.as_deref(), &pairs)? {
            return Ok(None);
        }
        cx.session.shared.functions.set(new);
        Ok(Some(()))
    })
}
