//! Clients for etcd's gRPC interface.
//!
//! The two messages are defined by hand, so no compiler for interface files is needed. Other fields
//! of the replies are ignored.

use std::net::SocketAddr;

use anyhow::Context as _;
use tokio::time::Instant;
use tonic::Request;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use crate::clients::{Writer, retry_until};

/// `etcdserverpb.PutRequest`, without unused fields.
#[derive(Clone, PartialEq, prost::Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// `etcdserverpb.PutResponse`, whose content is not needed.
#[derive(Clone, PartialEq, prost::Message)]
struct PutResponse {}

/// The number of clients per connection. With a single connection, clients would wait for each
/// other; with one each, etcd would be slower.
const CLIENTS_PER_CONNECTION: u32 = 8;

/// Waits until every node accepts writes, and connects clients evenly to all of them.
pub(crate) async fn connect(nodes: &[SocketAddr], clients: u32, deadline: Instant) -> anyhow::Result<Vec<Client>> {
    let count = usize::try_from(clients.div_ceil(CLIENTS_PER_CONNECTION))?.max(nodes.len());
    let mut connections = Vec::new();
    for node in nodes.iter().cycle().take(count) {
        let ready = async || {
            let channel = Endpoint::from_shared(format!("http://{node}"))?.tcp_nodelay(true).connect().await?;
            let mut client = Client(Grpc::new(channel));
            client.write("ready", b"").await.map(|()| client)
        };
        connections.push(retry_until(deadline, ready).await.with_context(|| format!("{node} took no write in time"))?);
    }
    Ok(connections.into_iter().cycle().take(clients as usize).collect())
}

#[derive(Clone)]
pub(crate) struct Client(Grpc<Channel>);

impl Writer for Client {
    async fn write(&mut self, key: &str, value: &[u8]) -> anyhow::Result<()> {
        self.0.ready().await?;
        let request = Request::new(PutRequest { key: key.into(), value: value.to_vec() });
        let path = PathAndQuery::from_static("/etcdserverpb.KV/Put");
        self.0.unary(request, path, ProstCodec::<PutRequest, PutResponse>::default()).await?;
        Ok(())
    }
}
