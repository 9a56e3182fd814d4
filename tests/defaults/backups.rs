//! A backup that succeeds is whole, and damage is never served unasked.
