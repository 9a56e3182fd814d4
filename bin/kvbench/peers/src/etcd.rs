//! A minimal gRPC client for etcd: sends puts and transactions, and finds the leader.
//!
//! | request | path | answer |
//! |---|---|---|
//! | `PutRequest { key = 1, value = 2 }` | `/etcdserverpb.KV/Put` | `{ header = 1 }` |
//! | `TxnRequest { success = 2 }`, each `{ request_put = 2 }` | `/etcdserverpb.KV/Txn` | `{ succeeded = 2 }` |
//! | `StatusRequest {}` | `/etcdserverpb.Maintenance/Status` | `{ header = 1, version = 2, leader = 4 }` |
//!
//! A response header holds the id of the answering member (field 2) and the revision of that
//! member's store (field 3). Each put or transaction increments the revision. The message types are
//! declared here with only the fields in use: a Protobuf decoder skips the others, and the build
//! needs no `protoc`. Source: etcd's `rpc.proto`, version 3.

use std::net::SocketAddr;
use std::time::Duration;

use http::uri::PathAndQuery;
use prost::Message;
use tonic::Request;
use tonic::client::Grpc;

use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use crate::Result;

/// The connect timeout. It is generous: a loopback connection takes less than a millisecond, but
/// longer on a busy machine.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct PutResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    request_put: Option<PutRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
}

#[derive(Clone, PartialEq, Message)]
struct StatusRequest {}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(string, tag = "2")]
    version: String,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member_id: u64,
    #[prost(int64, tag = "3")]
    revision: i64,
}

/// The etcd member that is the leader, and its reported status.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    /// The address at which the member accepts clients.
    pub(crate) address: SocketAddr,
    /// The member's etcd version.
    pub(crate) version: String,
    /// The revision of the member's store. It starts at 1, and each put or transaction adds 1.
    pub(crate) revision: u64,
}

/// A dedicated connection to one member.
#[derive(Debug)]
pub(crate) struct Connection {
    grpc: Grpc<Channel>,
}

impl Connection {
    /// Connects to a member.
    pub(crate) async fn new(address: SocketAddr) -> Result<Self> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
        let channel = endpoint.tcp_nodelay(true).connect_timeout(CONNECT_TIME_MAX).connect().await;
        let channel = channel.map_err(|error| format!("{address}: {error}"))?;
        Ok(Self { grpc: Grpc::new(channel) })
    }

    /// Puts a value. Returns once a majority of the members has the value on disk.
    pub(crate) async fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<()> {
        let answer: PutResponse =
            self.ask("/etcdserverpb.KV/Put", PutRequest { key, value }).await?;
        answer.header.map(|_| ()).ok_or_else(|| "a put was answered without a header".into())
    }

    /// Puts a value under several keys in one transaction.
    pub(crate) async fn put_all(&mut self, keys: Vec<Vec<u8>>, value: Vec<u8>) -> Result<()> {
        let put = |key| RequestOp { request_put: Some(PutRequest { key, value: value.clone() }) };
        let request = TxnRequest { success: keys.into_iter().map(put).collect() };
        let answer: TxnResponse = self.ask("/etcdserverpb.KV/Txn", request).await?;
        answer.succeeded.then_some(()).ok_or_else(|| "a transaction has failed".into())
    }

    async fn status(&mut self) -> Result<StatusResponse> {
        self.ask("/etcdserverpb.Maintenance/Status", StatusRequest {}).await
    }

    async fn ask<Q, A>(&mut self, path: &'static str, request: Q) -> Result<A>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.grpc.ready().await?;
        let codec = ProstCodec::<Q, A>::default();
        let answer =
            self.grpc.unary(Request::new(request), PathAndQuery::from_static(path), codec).await?;
        Ok(answer.into_inner())
    }
}

/// Asks the members in turn, and returns the first that reports itself as the leader.
pub(crate) async fn find_leader(members: &[SocketAddr]) -> Result<Leader> {
    for &address in members {
        let status = Connection::new(address).await?.status().await?;
        let header = status.header.unwrap_or_default();
        if header.member_id != 0 && header.member_id == status.leader {
            let revision = u64::try_from(header.revision)?;
            return Ok(Leader { address, version: status.version, revision });
        }
    }
    Err("no member leads".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_put_encodes_its_key_and_value_each_after_a_tag_and_length() {
        let request = PutRequest { key: b"k".to_vec(), value: b"vv".to_vec() };
        assert_eq!(request.encode_to_vec(), b"\x0a\x01k\x12\x02vv");
    }

    #[test]
    fn fields_that_are_not_used_are_skipped() {
        // The bytes encode a header (cluster 9, member 5, revision 7, term 3), version "3", a file
        // size of 8 bytes, and leader 5.
        let bytes = b"\x0a\x08\x08\x09\x10\x05\x18\x07\x20\x03\x12\x013\x18\x08\x20\x05";
        let status = StatusResponse::decode(&bytes[..]).unwrap();
        assert_eq!(status.header, Some(Header { member_id: 5, revision: 7 }));
        assert_eq!((status.version.as_str(), status.leader), ("3", 5));
    }
}
