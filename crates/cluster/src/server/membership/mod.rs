//! Maps, and changes of members.

pub(crate) mod damage;
pub(crate) mod ecs_requests;
pub(crate) mod load_report;
pub(crate) mod loads;
pub(crate) mod map_changes;
pub(crate) mod member_changes;
pub(crate) mod stopping;
