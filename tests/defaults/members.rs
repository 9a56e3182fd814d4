//! Servers that stop or fail leave enough copies behind.
