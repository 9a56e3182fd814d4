//! The channels to which Sentinel clients subscribe. They belong to no database and no user.

/// The channels on which a change of the master is announced, in the order of the announcements.
pub(crate) const CHANNELS: [&[u8]; 3] = [b"+sdown", b"+odown", b"+switch-master"];

/// The other names that go-redis and node-redis subscribe to. These events never happen here.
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

/// Returns whether a channel or a pattern is one that Sentinel clients subscribe to. Any user may
/// subscribe to these.
pub(crate) fn is_for_sentinels(name: &[u8]) -> bool {
    CHANNELS.contains(&name) || OTHER_NAMES.contains(&name)
}
