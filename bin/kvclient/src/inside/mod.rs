//! Reading and writing an application's keys: with `--app`, or with the application's password.
//!
//! The line protocol reaches only the stored database 0. So these requests use Redis's protocol,
//! on a connection that is one of the application.
//!
//! **Owns** that connection.
//!
//! **May call** no other folder.

pub(crate) mod entry;
pub(crate) mod link;
pub(crate) mod strings;
