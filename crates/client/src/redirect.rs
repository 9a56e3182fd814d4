//! The replies of an ECS node that is not the leader. Such a node has executed nothing.
//!
//! ```text
//! error not the leader; ask <address>; the nodes are <address>,<address>,<address>
//! error no leader; the nodes are <address>,<address>,<address>
//! ```

use std::fmt;

/// One of the two replies.
#[derive(Debug)]
pub(crate) struct Redirect<'l> {
    pub(crate) leader: Option<&'l str>,
    /// Addresses, separated by commas.
    pub(crate) nodes: &'l str,
}

impl<'l> Redirect<'l> {
    /// Parses a redirect. Returns `None` for any other reply.
    pub(crate) fn parse(line: &'l str) -> Option<Self> {
        let (why, nodes) = line.strip_prefix("error ")?.split_once("; the nodes are ")?;
        let leader = why.strip_prefix("not the leader; ask ");
        // Reject control characters, because the addresses end up in messages on terminals.
        let is_valid = (leader.is_some() || why == "no leader") && !line.contains(char::is_control);
        is_valid.then_some(Self { leader, nodes })
    }
}

/// Nodes of the ECS answer, but no leader does. See [`Error::no_leader`](crate::Error::no_leader).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NoLeader {
    /// The address of the node that answered last.
    pub node: String,
    /// The leader that this node named, if any. The client got no answer there.
    pub named_leader: Option<String>,
}

impl fmt::Display for NoLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.named_leader {
            None => f.write_str("the ECS has no leader"),
            Some(leader) => {
                write!(f, "no leader of the ECS answers, though {} names {leader}", self.node)
            }
        }
    }
}

impl std::error::Error for NoLeader {}
