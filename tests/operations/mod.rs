//! What operators use: programs, packages, backups, imports, monitoring, TLS and users.

mod alerts;
mod backups;
pub(crate) mod backups_of_transactions;
mod certificates;
mod client_commands;
mod cluster_script;
mod collections_in_and_out;
mod data_in_and_out;
mod deploy;
mod encryption;
mod every_command;
pub(crate) mod history;
mod json_collections;
pub(crate) mod monitoring;
pub(crate) mod moving;
mod object_storage;
mod packages;
mod page;
mod programs;
mod pulled_backups;
mod redis_dumps;
mod remotes;
mod settings;
mod shown_keys;
mod three_machines;
mod users;
