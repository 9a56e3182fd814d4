//! Finds the slot of a Redis request, and chooses its execution path (R87).

use cluster::SlotId;
use cluster::execution_paths::{Budget, Choice, ExecutionPath, Exit, Nature, Profile, choose};
use cluster::router::{Access, Route};
use node::server::{ServerView, spans_slots};
use record_names::{cached_token_of, token_of};
use redis::Request;

/// Returns the properties that decide a request's execution path.
#[inline(always)]
fn profile_of(request: &Request<'_>, shape: u64, server: &impl ServerView) -> Profile {
    let nature = if request.is_for_primary() {
        Nature::Internal
    } else if request.is_write() || request.has_watched_keys() {
        Nature::Write
    } else {
        Nature::Read
    };
    if request.is_simple() {
        return Profile { nature, needs_batch: false, expected_exit: None };
    }
    profile_of_complex(request, nature, shape, server)
}

/// Returns the profile of a script, a transaction, or a command for a collection or several keys.
fn profile_of_complex(
    request: &Request<'_>,
    nature: Nature,
    shape: u64,
    server: &impl ServerView,
) -> Profile {
    // Predict whether the request would have to leave the short-write path.
    let expected_exit = if request.has_listing() {
        Some(Exit::Listing)
    } else if request.has_script() {
        server.requests().history().exit_of(shape)
    } else {
        None
    };
    // A request that may not leave this server can be executed here only as a batch.
    let needs_batch = !server.requests().routing.is_standalone
        && (!request.may_be_forwarded()
            || request.implied_database().is_none() && spans_slots(server, request.keys()));
    Profile { nature, needs_batch, expected_exit }
}

/// Chooses a request's execution path, and returns the route and that choice.
#[inline(always)]
pub(super) fn route_of(
    request: &Request<'_>,
    server: &impl ServerView,
    budget: &Budget,
) -> (Route, Choice) {
    // Find the slot.
    let key = request.key();
    // A request that clears a slot names the slot instead of a key.
    let token = match request.cleared_position().and_then(SlotId::new) {
        Some(slot) => slot.first_token(),
        // String keys seldom repeat soon, so their tokens are not cached.
        None if request.is_simple() => token_of(key),
        None => match request.implied_database() {
            Some(database) => record_names::pinned_slot(database).first_token(),
            None => cached_token_of(key),
        },
    };
    // Choose the execution path. Scripts, transactions, collection commands and multi-key commands
    // may run long.
    let may_run_long = !request.is_simple();
    let slot = server.slot_of(token);
    let shape = request.shape();
    let profile = profile_of(request, shape, server);
    let choice = choose(profile, server.requests().routing, budget);
    let access = if request.is_write() {
        Access::Write
    } else if may_run_long || choice.path != ExecutionPath::Read {
        Access::Inspect
    } else {
        Access::Read
    };
    let route = Route {
        slot,
        key: if request.has_one_key() { Some(Route::hash_of(token)) } else { None },
        shape,
        access,
        may_run_long,
        may_grow: access == Access::Write && request.growing_database().is_some(),
        path: choice.fallback,
        exit: None,
    };
    (route, choice)
}
