//! Reads and writes the keys of an application, which is selected with `--app` or by its password.
//!
//! The line protocol reaches only the stored database 0. So these requests use Redis's protocol, on
//! a connection that has entered the application.
//!
//! In a transaction at the prompt, a key that `get` has shown must still hold that value at the
//! commit, and `expect` accepts no version. A command that cannot work inside an application
//! refuses `--app` with exit code 2.
//!
//! **Owns** the connection to the application.
//!
//! **May call** no other folder.

pub(crate) mod entry;
pub(crate) mod link;
pub(crate) mod strings;
