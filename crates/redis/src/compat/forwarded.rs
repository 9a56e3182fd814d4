//! The released way to read a forwarded request.

use resp::Arg;

use crate::base::failure::Outcome;
use crate::call::CallContext;
use crate::execution::request::Request;
use crate::shared::Shared;

impl<'a> Request<'a> {
    /// Returns the request that another server has sent, and whether it must keep its place among
    /// writes. Its scripts must have their sources.
    ///
    /// # Errors
    /// This version does not know it, or it passes this server's limits.
    #[deprecated(note = "use `read_forwarded`")]
    pub fn from_forwarded(args: Vec<Arg<'a>>, cx: CallContext) -> Outcome<(Self, bool)> {
        Self::read_forwarded(args, cx, &Shared::default())
    }
}
