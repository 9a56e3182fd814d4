//! A connection's commands take effect in order.
