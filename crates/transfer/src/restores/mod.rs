//! Restores a backup or a history's restore point through running servers, and rewinds
//! applications.
//!
//! ```text
//!   restore            request ──▶ steps ──▶ selection ──▶ the writer
//!   restore --rewind   request ──▶ rewind_point ──▶ rewind, or with --set-aside rewind_in_place
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `request`, `history_point` | open the backup, or the restore point of a history |
//! | `steps` | orders the steps of a restore |
//! | `plan`, `selection` | decide where each database goes, and which keys are stored |
//! | `completeness` | refuses a restore that would leave out selected data |
//! | `closing` | keeps clients out until the keys are stored |
//! | `missing_applications`, `shared_settings` | add applications, and set the shared databases' settings |
//! | `rewind`, `rewind_in_place`, `rewind_point` | replace an application's data |
//!
//! **Owns** the open backup, and the applications that a restore has closed.
//!
//! **May call** `admin/` for applications; `backups/`, `histories/`, `formats/`, `sources/` and
//! `keys/` to read; `inventory/`, `migrations/` and `preflight/` to check; `writer/` and
//! `connections/`.

mod closing;
mod completeness;
pub mod history_point;
mod missing_applications;
mod plan;
pub mod request;
pub mod rewind;
mod rewind_in_place;
mod rewind_point;
pub mod selection;
mod shared_settings;
pub mod steps;
