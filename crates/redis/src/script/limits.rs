//! Enforces a running script's limits on time and memory.
//!
//! Nothing can interrupt Lua from outside, so the script itself must reach a point that checks the
//! clock:
//!
//! | where a script spends its time | what checks the clock |
//! |---|---|
//! | instructions | a hook. One instruction can take time in proportion to the heap (`a < b`, `a .. b`, `next`), so the larger the heap, the more often the hook runs |
//! | functions in C that allocate (`table.concat`, `string.upper`) | the end of each garbage collection, which comes at the latest when the heap has doubled |
//! | functions in C that can run for long without allocating | they are replaced or wrapped: `prelude.lua`, `string_library` |
//! | coroutines, which each have their own hook | every switch between two of them |
//! | functions in Rust | they call [`check`] for each value |

use std::cell::Cell;

use mlua::{HookTriggers, Lua, VmState};

use super::{deadline, heap};
use crate::base::failure::Outcome;

/// The value that `mlua` interprets as no memory limit.
const NO_LIMIT: usize = 0;

/// Maximum number of instructions between two checks of the clock, as a power of two.
const INSTRUCTIONS_LOG_MAX: u32 = 10;

/// Bounds the work between two checks of the clock: the number of instructions times the bytes of
/// the heap is at most 2 to this power. Even if each instruction traverses the whole heap, the
/// instructions then take some tens of milliseconds together.
const WORK_LOG_MAX: u32 = 24;

/// The number of bytes that a library function processes between two checks of the clock.
pub(super) const WORK_LEN_MAX: usize = 16 * 1024;

/// The number of bytes of JSON, or of a table's keys, between two checks of the clock. Every few of
/// these bytes make one Lua value, and checking for each value would cost more than converting it.
pub(super) const CHECK_EVERY_LEN: usize = 1024;

/// An upper bound on the memory of the values that one byte of input produces. One byte of
/// MessagePack can be an empty table, which takes 64 bytes, and up to 48 more for its slot in a
/// growing array.
const VALUE_LEN_PER_BYTE: usize = 128;

pub(super) const TOO_LONG: &str = "ERR the script took too long, so nothing of it was done";

thread_local! {
    /// The total size of all [`Held`] buffers.
    static HELD_LEN: Cell<usize> = const { Cell::new(0) };
    /// The size of the heap when the script began: libraries, and the scripts that were compiled
    /// before.
    static BASE_LEN: Cell<usize> = const { Cell::new(0) };
    /// Whether the script's request was refused. Without this flag a new hook would let the script
    /// continue.
    static IS_REFUSED: Cell<bool> = const { Cell::new(false) };
}

/// Sets the limits at the start of a script.
pub(super) fn start(lua: &Lua) -> mlua::Result<()> {
    IS_REFUSED.set(false);
    let used_len = lua.used_memory();
    lua.set_memory_limit(heap::begin(used_len))?;
    BASE_LEN.set(used_len);
    hook_every(lua, instruction_count_at(used_len))
}

/// Updates the limits after [`start`], once the script is compiled and its arguments are created.
pub(super) fn start_again(lua: &Lua) -> mlua::Result<()> {
    let used_len = BASE_LEN.replace(lua.used_memory());
    let count = instruction_count_at(BASE_LEN.get());
    if count < instruction_count_at(used_len) { hook_every(lua, count) } else { Ok(()) }
}

/// Returns how many instructions may run until the next check of the clock.
fn instruction_count(lua: &Lua) -> u32 {
    instruction_count_at(lua.used_memory())
}

fn instruction_count_at(heap_len: usize) -> u32 {
    let heap_log = heap_len.max(1).ilog2();
    1 << WORK_LOG_MAX.saturating_sub(heap_log).min(INSTRUCTIONS_LOG_MAX)
}

fn hook_every(lua: &Lua, count: u32) -> mlua::Result<()> {
    lua.set_global_hook(HookTriggers::new().every_nth_instruction(count), move |lua, _| {
        check(lua)?;
        // Count the heap here too, because tables grow without starting a garbage collection.
        limit_memory(lua, heap::count(lua.used_memory()))?;
        let wanted = instruction_count(lua);
        if wanted != count {
            hook_every(lua, wanted)?;
        }
        Ok(VmState::Continue)
    })
}

/// Resets the hook on a switch to a coroutine, whose own hook may date from a time when the heap
/// was smaller.
pub(super) fn switch(lua: &Lua) -> mlua::Result<()> {
    check(lua)?;
    hook_every(lua, instruction_count(lua))
}

/// Runs after each garbage collection. It must not raise an error, because it may run inside a call
/// that `mlua` does not protect. So a script that must end gets no more memory instead.
pub(super) fn after_collection(lua: &Lua) -> mlua::Result<()> {
    if check(lua).is_err() {
        return limit_memory(lua, 1);
    }
    limit_memory(lua, heap::count(lua.used_memory()))?;
    hook_every(lua, instruction_count(lua))
}

/// Changes the memory limit, unless it is switched off: no allocation may fail in
/// [`making_values`].
fn limit_memory(lua: &Lua, len: usize) -> mlua::Result<()> {
    if lua.set_memory_limit(len)? == NO_LIMIT {
        lua.set_memory_limit(NO_LIMIT)?;
    }
    Ok(())
}

/// Calls `make`, which creates values from `len` bytes of text and runs no Lua code. If the values
/// are sure to fit, the memory limit is switched off meanwhile: under a limit `mlua` protects each
/// call, which costs more than creating the value.
pub(super) fn making_values<T>(
    lua: &Lua,
    len: usize,
    make: impl FnOnce() -> mlua::Result<T>,
) -> mlua::Result<T> {
    if lua.used_memory() + len * VALUE_LEN_PER_BYTE > heap::len_max() / 2 {
        return make();
    }
    let limit = lua.set_memory_limit(NO_LIMIT)?;
    let made = make();
    lua.set_memory_limit(limit)?;
    made
}

/// Ends a script that has run out of time, or whose request was refused. From then on every
/// instruction fails, even in code that catches errors.
pub(super) fn check(lua: &Lua) -> mlua::Result<()> {
    if !is_refused() && !deadline::is_over() {
        return Ok(());
    }
    stop(lua)
}

/// Records an out-of-memory error, unless the script must end anyway and is denied memory on
/// purpose.
pub(super) fn note_no_memory() {
    if !is_refused() && !deadline::is_over() {
        heap::note_refusal();
    }
}

/// Returns whether a refusal has ended this thread's script.
pub(super) fn is_refused() -> bool {
    IS_REFUSED.get()
}

/// Reserves memory for the script's heap and `len` more bytes. If the request is refused, ends the
/// script, and the refusal becomes the request's reply.
pub(super) fn reserve(
    lua: &Lua,
    len: usize,
    reserve: impl FnOnce(usize) -> Outcome<()>,
) -> mlua::Result<()> {
    // Reserve only the heap that the script has added. Otherwise every script of a job library
    // would need a memory claim, and would wait behind large replies.
    let own_len = lua.used_memory().saturating_sub(BASE_LEN.get());
    if reserve(own_len + len).is_ok() {
        return Ok(());
    }
    IS_REFUSED.set(true);
    stop(lua)
}

fn stop(lua: &Lua) -> mlua::Result<()> {
    let always = HookTriggers::new().every_nth_instruction(1);
    lua.set_global_hook(always, |_, _| Err(mlua::Error::runtime(TOO_LONG)))?;
    Err(mlua::Error::runtime(TOO_LONG))
}

/// Fails a script's command if the script has run out of time.
pub(crate) fn check_time() -> Outcome<()> {
    if deadline::is_over() { Err(TOO_LONG.into()) } else { Ok(()) }
}

/// Checks the time, and that there is memory for `len` bytes outside of Lua and one copy of them.
pub(super) fn check_len(lua: &Lua, len: usize) -> mlua::Result<()> {
    check_memory(lua, len).and_then(|()| check(lua))
}

/// Checks that there is memory for `len` bytes outside of Lua and one copy of them.
pub(super) fn check_memory(lua: &Lua, len: usize) -> mlua::Result<()> {
    let free_len = || heap::len_max().saturating_sub(lua.used_memory() + HELD_LEN.get());
    if len > WORK_LEN_MAX && len > free_len() / 2 {
        return Err(mlua::Error::MemoryError(String::new()));
    }
    Ok(())
}

/// Calls `wait`. Scripts that run meanwhile are not charged for what this thread's script holds.
pub(super) fn suspend<T>(wait: impl FnOnce() -> T) -> T {
    let held_len = HELD_LEN.take();
    let base_len = BASE_LEN.get();
    let is_refused = IS_REFUSED.take();
    let waited = heap::suspend(wait);
    HELD_LEN.set(held_len);
    BASE_LEN.set(base_len);
    IS_REFUSED.set(is_refused);
    waited
}

/// Accounts for bytes outside of Lua that a function holds while it calls other functions.
/// [`check_len`] includes them.
#[derive(Debug)]
pub(super) struct Held(usize);

impl Held {
    pub(super) fn new(len: usize) -> Self {
        HELD_LEN.set(HELD_LEN.get() + len);
        Self(len)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        HELD_LEN.set(HELD_LEN.get() - self.0);
    }
}
