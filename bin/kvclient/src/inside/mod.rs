//! Reading and writing an application's keys: with `--app`, or with the application's password.
//!
//! The line protocol reaches only the stored database 0. So these requests use Redis's protocol,
//! on a connection that is one of the application.
//!
//! In a transaction of the prompt, a key that `get` has shown must still have that value at the
//! commit, and `expect` takes no version. A command that cannot work inside an application refuses
//! `--app` with exit code 2.
//!
//! **Owns** that connection.
//!
//! **May call** no other folder.

pub(crate) mod entry;
pub(crate) mod link;
pub(crate) mod strings;
