//! Tests that the manual matches what the programs do. `tidy` checks its links.
//!
//! | file | checks |
//! |---|---|
//! | `sessions` | the commands of the README and the quick start, with their output |
//! | `recipes` | the recipes of the guide, on a busy cluster with TLS and users |
//! | `examples` | the programs of `docs/examples` |
//! | `generated` | the lists of commands, flags and metrics |

mod examples;
mod generated;
mod recipes;
mod sessions;

use harness::binaries::top;
use std::fs;

/// Returns the text of a file of the repository.
fn read(path: &str) -> String {
    fs::read_to_string(top().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}
