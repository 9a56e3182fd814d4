//! A connection never ends up in a database that it did not ask for.
