//! Authentication and authorization for all programs: users with passwords and permissions, and the
//! flags for users and for TLS.
//!
//! ```text
//!   ServerFlags ──▶ Security ──┬─▶ certificates, for listeners and for connections to other servers
//!                      ▲       └─▶ Users ──▶ a Login for each connection ──▶ Permissions
//!       reload: reads changed files again          └─▶ audit: logs who did what
//!
//!   ClientFlags ──▶ certificates and a password, for kvclient and kvbench
//! ```
//!
//! `docs/reference/security.md` describes these features for operators.

pub mod application_password;
mod audit;
mod checker;
mod client_files;
mod client_flags;
mod description;
mod error;
mod forwarded;
mod login;
mod login_queue;
mod new_password;
mod password;
mod password_input;
mod permissions;
pub mod random_password;
mod reload;
mod restrictions;
mod security;
mod server_flags;
mod text_file;
mod users;
mod users_file;

pub use audit::Act;
pub use client_files::{ClientFiles, ClientReloader};
pub use client_flags::{ClientAccess, ClientFlags};
pub use description::Description;
pub use error::Error;
pub use login::{Denial, Login, LoginError};
pub use new_password::NewPassword;
pub use permissions::{ApplicationPermissions, Need, check_deniable};
pub use restrictions::DENIABLE_COMMANDS;
pub use security::Security;
pub use server_flags::{ServerFlags, TlsFiles, TlsMode};
pub use text_file::read as read_text_file;
pub use tls::Terms as CertificateTerms;
pub use users::CLUSTER_USER;
pub use users_file::{DEFAULT_USER, check_login};
