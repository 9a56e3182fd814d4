//! `APP ADDRESSES` reports where clients reach the servers, so that `kvclient app` can print an
//! address.
//!
//! `SENTINEL` cannot be used for this: with `--sentinel-port` the other ports refuse it, and a
//! look-up makes servers announce changes of the master from then on.

use records::questions::ClientsQuestion;
use resp::Writer;

use crate::base::failure::Outcome;
use crate::call::Call;
use crate::connection::session::Context;
use crate::sentinel::address::HostPort;
use crate::shared::Shared;

impl Shared {
    /// Returns `<address for Redis clients> <address for Sentinel clients>`; `None` until this
    /// server accepts clients.
    pub(crate) fn addresses_text(&self) -> Option<String> {
        let own = self.sentinel.own_addresses()?;
        Some(format!("{} {}", own.server, own.sentinel))
    }
}

/// `APP ADDRESSES`: both addresses of this server, and then of each other server that answers.
pub(super) fn addresses(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let own = cx.session.shared.addresses_text().ok_or("TRYAGAIN the server is starting")?;
    let others = cx.servers().exchange().texts_of_peers(ClientsQuestion::Addresses, &[]);
    let parse = |text: &String| {
        let (server, sentinel) = text.split_once(' ')?;
        Some([HostPort::parse(server)?, HostPort::parse(sentinel)?])
    };
    let rows: Vec<_> = [&own].into_iter().chain(&others).filter_map(parse).collect();
    out.array(rows.len());
    for row in rows {
        out.array(4);
        for address in row {
            out.bulk(address.host);
            out.integer(address.port.into());
        }
    }
    Ok(())
}
