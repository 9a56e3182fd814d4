//! Short descriptions of messages, for the trace.

use cluster::{Delta, FromEcs, Link, Message, Record, Reply, ServerId, SlotMessage, ToEcs};

/// Returns a server's name in the trace, such as `s1`.
pub fn name(id: ServerId) -> String {
    let text = id.to_string();
    format!("s{}", u128::from_str_radix(&text, 16).unwrap_or_default())
}

/// Describes a connection.
pub fn link(link: &Link) -> String {
    match link {
        Link::Out(peer, session) => {
            format!("{} ({}.{})", name(*peer), session.incarnation, session.number)
        }
        Link::In(peer, session) => {
            format!("{} (in {}.{})", name(*peer), session.incarnation, session.number)
        }
    }
}

/// Describes a record.
pub fn record(record: &Record) -> String {
    let key = String::from_utf8_lossy(&record.key);
    let request =
        record.request.map(|r| format!(" by {}#{}", r.client, r.number)).unwrap_or_default();
    match &record.value {
        Some(value) if value.len() > 200 => format!("{} {key}=({} bytes)", record.lsn, value.len()),
        Some(value) => format!("{} {key}={}{request}", record.lsn, String::from_utf8_lossy(value)),
        None => format!("{} {key}=∅{request}", record.lsn),
    }
}

fn records(list: &[Record]) -> String {
    list.iter().map(record).collect::<Vec<_>>().join(", ")
}

/// Describes a change of the map.
pub fn delta(delta: &Delta) -> String {
    let mut text = format!("map {}‥{}", delta.from, delta.to);
    for (id, server) in &delta.servers {
        text += &format!(" {}:{:?}/{}", name(*id), server.standing, server.incarnation);
    }
    for (id, slot) in &delta.slots {
        let primary = slot.primary_id().map_or("—".to_owned(), name);
        let backups: Vec<_> = slot.backups.iter().map(|b| name(*b)).collect();
        let learner = slot.learner_id().map(|l| format!(" +{}", name(l))).unwrap_or_default();
        let mark = |mark: &cluster::Mark| {
            format!(" {}:{:?}>{}", name(mark.server), mark.state, mark.log_end)
        };
        let marks: String = slot.marks.copies.iter().map(mark).collect();
        let backups = backups.join(",");
        text += &format!(" [{} e{} {primary},{backups}{learner}{marks}]", id.index(), slot.epoch);
    }
    text
}

/// Describes a message between servers.
pub fn message(message: &Message) -> String {
    match message {
        Message::Slot { slot, epoch, body } => {
            format!("slot {} epoch {epoch} {}", slot.index(), self::body(body))
        }
        Message::Beacon(beacon) => format!(
            "beacon at {} grant {} map {} echo {:?}",
            beacon.sent_at.0 / 1_000_000,
            beacon.is_grant,
            beacon.version,
            beacon.echo.map(|(life, at)| (life.0, at.0 / 1_000_000))
        ),
        Message::Commits(points) => {
            let point = |p: &cluster::CommitPoint| {
                format!(" {} epoch {} {}", p.slot.index(), p.epoch, p.commit)
            };
            format!("commits{}", points.iter().map(point).collect::<String>())
        }
        Message::Push(d) => format!("push {}", delta(d)),
        Message::HeartbeatHandshake(_)
        | Message::Heartbeat(_)
        | Message::Hello { .. }
        | Message::Pull { .. }
        | Message::Ack { .. }
        | Message::AskWritten { .. }
        | Message::Written { .. } => {
            format!("{message:?}")
        }
    }
}

fn body(body: &SlotMessage) -> String {
    match body {
        SlotMessage::Prepare { commit, record } => {
            let commit = commit.map_or("—".to_owned(), |c| c.to_string());
            format!("prepare {} commit {commit}", self::record(record))
        }
        SlotMessage::Group { commit, records: list } => {
            format!("group {} commit {commit:?}", records(list))
        }
        SlotMessage::Chunk { records: list, upto } => {
            format!("chunk upto {upto}: {}", records(list))
        }
        SlotMessage::State(state) => format!(
            "state commit {} held {} empty {} last {}: {}",
            state.commit,
            state.held,
            state.is_empty,
            state.is_last,
            records(&state.records)
        ),
        SlotMessage::Open { commit, is_learner, above } => {
            format!("open commit {commit} learner {is_learner} above {above}")
        }
        SlotMessage::Commit { commit, has_reads, floor, .. } => {
            format!("commit {commit} reads {has_reads} floor {floor:?}")
        }
        SlotMessage::Fresh
        | SlotMessage::StopReads
        | SlotMessage::ReadsStopped
        | SlotMessage::Repair(_)
        | SlotMessage::Refused { .. } => format!("{body:?}"),
    }
}

/// Describes a message to the coordinator.
pub fn to_ecs(message: &ToEcs) -> String {
    match message {
        ToEcs::Register { life, is_complete, is_standby, version, .. } => {
            format!(
                "register life {life:x} complete {is_complete} standby {is_standby} map {version}"
            )
        }
        ToEcs::UnanimousSuspects { incarnation, suspects, .. } => {
            let suspects: Vec<_> = suspects.iter().map(|server| name(*server)).collect();
            format!("in life {incarnation} all doubt [{}]", suspects.join(", "))
        }
        ToEcs::Counted { version, key_count, .. } => {
            format!("the closed database has {key_count} keys here, in map {version}")
        }
        ToEcs::Writes { counts, .. } => {
            let counts =
                counts.iter().map(|(slot, count)| format!("{count} to slot {}", slot.index()));
            format!("its clients' writes: {}", counts.collect::<Vec<_>>().join(", "))
        }
        ToEcs::Copying { slot, epoch, .. } => {
            format!("the copy of slot {} e{epoch} advances", slot.index())
        }
        ToEcs::Request { incarnation, number, version, changes, .. } => {
            let changes: Vec<_> = changes.iter().map(change).collect();
            format!("request {number} of life {incarnation}, map {version}: {}", changes.join(", "))
        }
    }
}

fn change(change: &cluster::Change) -> String {
    use cluster::Change;
    match change {
        Change::Depose { slot, epoch } => format!("depose slot {} e{epoch}", slot.index()),
        Change::Remove { slot, epoch, member } | Change::Exclude { slot, epoch, member } => {
            format!("remove {} slot {} e{epoch}", name(*member), slot.index())
        }
        Change::Promote { slot, epoch, learner } => {
            format!("promote {}/{} slot {} e{epoch}", name(learner.0), learner.1, slot.index())
        }
        Change::HandOver { slot, epoch, to } => {
            format!("hand over to {} slot {} e{epoch}", name(*to), slot.index())
        }
        Change::Resign { slot, epoch } => format!("resign slot {} e{epoch}", slot.index()),
        Change::AskForChecks { slot, epoch, log_end } => {
            let cut = if log_end.is_unproven { " of cut files" } else { "" };
            format!("check above {}{cut} slot {} e{epoch}", log_end.lsn, slot.index())
        }
        Change::Report { slot, epoch, report } => {
            format!("copy {report:?} slot {} e{epoch}", slot.index())
        }
        Change::GiveWay { slot, epoch } => format!("give way slot {} e{epoch}", slot.index()),
        Change::ForgetCopies { slot, epoch } => {
            format!("forget copies slot {} e{epoch}", slot.index())
        }
        Change::Fail | Change::Leave | Change::Stop => format!("{change:?}"),
    }
}

/// Describes a message from the coordinator.
pub fn from_ecs(message: &FromEcs) -> String {
    match message {
        FromEcs::Registered { incarnation, delta: d, .. } => {
            format!("registered {incarnation} {}", delta(d))
        }
        FromEcs::Answer { number, delta: d, .. } => format!("answer {number} {}", delta(d)),
        FromEcs::Push(d) => format!("push {}", delta(d)),
        FromEcs::Superseded => "superseded".to_owned(),
        FromEcs::RejoinGrace(grace) => format!("rejoin grace {grace:?}"),
        FromEcs::DropUnfinished(slots) => format!("drop {} unfinished copies", slots.len()),
    }
}

/// Describes a reply to a client.
pub fn reply(reply: &Reply) -> String {
    match reply {
        Reply::Value(Some((value, lsn))) => {
            format!("value {} of {lsn}", String::from_utf8_lossy(value))
        }
        Reply::Updated { reply, has_written } => {
            format!("reply {}, written: {has_written}", String::from_utf8_lossy(reply))
        }
        other => format!("{other:?}"),
    }
}
