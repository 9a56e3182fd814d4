//! Tests the coordinator against fake servers that send the same messages as real ones. Every
//! decision is checked as it is made.

#![cfg(test)]
#![allow(missing_docs, unreachable_pub, reason = "nobody imports it")]

mod commands;
mod convergence;
mod copies;
mod days;
mod elastic;
mod free_space;
mod golden;
mod journal;
mod levels;
mod marks;
mod outdated;
mod placements;
mod play;
mod preferred_primaries;
mod random;
mod recovery;
mod registration;
mod relief;
mod replaced;
mod requests;
mod scaling;
mod spawning;
mod standby_site;
mod status;
mod waits;
mod zones;
