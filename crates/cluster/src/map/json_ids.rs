//! The JSON form of ids: servers as 32 hexadecimal digits, slots and lsns as numbers.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::types::{Incarnation, Lsn, ServerId, SlotId};

/// A server's id as text.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(pub(crate) ServerId);

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        text.parse().map(Self).map_err(D::Error::custom)
    }
}

/// Returns the slot with the number `index`.
pub(crate) fn slot<E: serde::de::Error>(index: u16) -> Result<SlotId, E> {
    SlotId::new(index).ok_or_else(|| E::custom(format_args!("no slot has the number {index}")))
}

/// One server.
pub(crate) mod id {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(
        id: &ServerId,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        Id(*id).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<ServerId, D::Error> {
        Id::deserialize(d).map(|id| id.0)
    }
}

/// A server, or none.
pub(crate) mod optional_id {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(id: &Option<ServerId>, s: S) -> Result<S::Ok, S::Error> {
        id.map(Id).serialize(s)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        d: D,
    ) -> Result<Option<ServerId>, D::Error> {
        Ok(Option::<Id>::deserialize(d)?.map(|id| id.0))
    }
}

/// An lsn.
pub(crate) mod lsn {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(lsn: &Lsn, serializer: S) -> Result<S::Ok, S::Error> {
        lsn.0.serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Lsn, D::Error> {
        u64::deserialize(d).map(Lsn)
    }
}

/// A server with its incarnation, or none.
pub(crate) mod pair {
    use super::*;

    type Pair = Option<(ServerId, Incarnation)>;

    pub(crate) fn serialize<S: Serializer>(pair: &Pair, serializer: S) -> Result<S::Ok, S::Error> {
        pair.map(|(id, incarnation)| (Id(id), incarnation)).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Pair, D::Error> {
        let pair = Option::<(Id, Incarnation)>::deserialize(deserializer)?;
        Ok(pair.map(|(id, incarnation)| (id.0, incarnation)))
    }
}

/// A list of servers, in order.
pub(crate) mod list {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(list: &[ServerId], s: S) -> Result<S::Ok, S::Error> {
        s.collect_seq(list.iter().map(|id| Id(*id)))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<ServerId>, D::Error> {
        Ok(Vec::<Id>::deserialize(d)?.into_iter().map(|id| id.0).collect())
    }
}
