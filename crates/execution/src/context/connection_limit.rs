//! The effective connection limit: `--max-connections` for each port, and what the memory allows
//! for all ports together (R78).

use std::sync::Arc;

use net::Counters;
use redis::host::{ConnectionRoom, Ports};

use super::facts::ServerFacts;
use super::memory::MemoryGauge;

/// Computes how many more connections a server's client ports can accept.
#[derive(Debug)]
pub struct ConnectionLimit {
    /// The limit of each port.
    setting: usize,
    main_port: u16,
    main: Arc<Counters>,
    /// The connections of `--redis-port`.
    redis: Option<Arc<Counters>>,
    memory: Arc<MemoryGauge>,
}

impl ConnectionLimit {
    /// Returns the limit of a server's ports.
    #[must_use]
    pub fn new(facts: &ServerFacts, memory: &Arc<MemoryGauge>) -> Self {
        Self {
            setting: facts.connection_count_max,
            main_port: facts.address.port(),
            main: Arc::clone(&facts.connections),
            redis: facts.redis_connections.clone(),
            memory: Arc::clone(memory),
        }
    }
}

fn open_count(counters: &Counters) -> usize {
    usize::try_from(counters.read().open).unwrap_or(usize::MAX)
}

impl Ports for ConnectionLimit {
    fn room(&self, port: Option<u16>) -> ConnectionRoom {
        let main_count = open_count(&self.main);
        let redis_count = self.redis.as_deref().map(open_count);
        let port_count = match redis_count {
            Some(count) if port != Some(self.main_port) => count,
            _ => main_count,
        };
        let fitting_count = self.memory.read().connection_count_max;
        let left_by_memory = fitting_count.saturating_sub(main_count + redis_count.unwrap_or(0));
        ConnectionRoom {
            count_max: self.setting.min(fitting_count),
            free_count: self.setting.saturating_sub(port_count).min(left_by_memory),
        }
    }
}
