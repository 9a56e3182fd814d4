//! The channels to which Sentinel clients subscribe. They belong to no database and no user.

/// The channels on which a change of the master is announced, in that order.
pub(crate) const CHANNELS: [&[u8]; 3] = [b"+sdown", b"+odown", b"+switch-master"];

/// What go-redis and node-redis subscribe to besides. No such event happens here.
const OTHER_NAMES: [&[u8]; 8] = [
    b"+replica-reconf-done",
    b"+slave-reconf-done",
    b"+sentinel",
    b"+slave",
    b"switch-master",
    b"[-+]sdown",
    b"[-+]odown",
    b"-sdown",
];

/// Returns whether Sentinel clients subscribe to a channel or a pattern. Any user may.
pub(crate) fn is_for_sentinels(name: &[u8]) -> bool {
    CHANNELS.contains(&name) || OTHER_NAMES.contains(&name)
}
