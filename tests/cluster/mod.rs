//! Clusters whose servers and ECS fail, stall, join, leave and restart.

mod clocks;
mod comings_and_goings;
pub(crate) mod cut_files;
mod damage;
pub(crate) mod differing_copies;
mod ecs_group;
pub(crate) mod elastic;
mod empty_machines;
mod failing_copies;
mod failover_lists;
mod forming;
mod gossip;
mod growing;
mod known_data;
pub(crate) mod liveness;
mod lost_copies;
mod names;
mod old_images;
mod pinning;
mod plain_readers;
mod replication;
pub(crate) mod restarts;
mod strangers;
mod updates;
mod without_the_ecs;
mod zones;
