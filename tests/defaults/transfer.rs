//! Exports, imports and moves leave nothing out unasked.
