//! Tests of the engine through its public interface: histories on a simulated disk, damaged files,
//! many threads.
#![cfg(test)]

mod basics;
mod clearings;
mod compactions;
mod copies;
mod corpus;
mod damage;
mod defects;
mod driver;
mod ended;
mod gate;
mod groups;
mod histories;
mod large_values;
mod ledger;
mod look;
mod losses;
mod memory;
mod moments;
mod mutants;
mod oracle;
mod outlines;
mod passing;
mod repairs;
mod replica;
mod requests;
mod reserved;
mod slot_index;
mod small;
mod sweeps;
mod threads;
mod usage;
