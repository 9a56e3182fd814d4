//! The modules of Redis whose commands are built in. Client libraries check for a module before
//! they use it.

use resp::Writer;

use crate::base::failure::Outcome;
use crate::base::flag::Group;
use crate::call::Call;
use crate::connection::session::Context;

/// A module as Redis names it.
struct Module {
    name: &'static str,
    /// The version, with two digits for each part: 80000 is 8.0.0.
    version: i64,
    group: Group,
}

const MODULES: &[Module] = &[
    Module { name: "ReJSON", version: 80_000, group: Group::Json },
    Module { name: "search", version: 80_000, group: Group::Search },
];

/// `MODULE LIST`.
pub(super) fn list(_: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    write_list(out);
    Ok(())
}

/// Writes the modules as `MODULE LIST` and `HELLO` do.
pub(crate) fn write_list(out: &mut Writer<'_>) {
    out.array(MODULES.len());
    for module in MODULES {
        out.map(4);
        ["name", module.name, "ver"].iter().for_each(|text| out.bulk(text));
        out.integer(module.version);
        ["path", "", "args"].iter().for_each(|text| out.bulk(text));
        out.array(0);
    }
}

/// Returns the value of each `module` line in `INFO`.
pub(super) fn info_lines() -> impl Iterator<Item = String> {
    MODULES.iter().map(|Module { name, version, .. }| {
        format!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]")
    })
}

/// Returns the group of a module's commands.
pub(super) fn group_of(name: &[u8]) -> Option<Group> {
    let module = MODULES.iter().find(|module| module.name.as_bytes().eq_ignore_ascii_case(name));
    module.map(|module| module.group)
}
