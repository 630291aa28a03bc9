//! Clients for NATS JetStream. They use a stream as its key-value buckets do: a subject for each
//! key, of which the last message is kept.

use std::net::SocketAddr;

use anyhow::{Context as _, bail, ensure};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::clients::{Writer, retry_until};

/// The settings of a server that acknowledges only what is synced.
pub(crate) fn settings(name: &str, client: SocketAddr, route: SocketAddr, all_routes: &[SocketAddr]) -> String {
    let routes: Vec<_> = all_routes.iter().map(|route| format!("nats://{route}")).collect();
    format!(
        "server_name: {name}\nlisten: {client}\njetstream {{ sync_interval: always }}\n\
         cluster {{ name: compare, listen: {route}, routes: {routes:?} }}\n"
    )
}

/// Creates the stream with a replica on each node, and connects clients evenly to all of them.
pub(crate) async fn connect(nodes: &[SocketAddr], clients: u32, deadline: Instant) -> anyhow::Result<Vec<Client>> {
    let stream = format!(
        r#"{{"name":"KV","subjects":["kv.>"],"storage":"file","max_msgs_per_subject":1,"num_replicas":{}}}"#,
        nodes.len()
    );
    let create = async || Client::open(nodes[0]).await?.request("$JS.API.STREAM.CREATE.KV", stream.as_bytes()).await;
    retry_until(deadline, create).await.context("the stream can't be created")?;
    let mut connected = Vec::new();
    for node in nodes.iter().cycle().take(clients as usize) {
        let ready = async || {
            let mut client = Client::open(*node).await?;
            client.write("ready", b"").await.map(|()| client)
        };
        connected.push(retry_until(deadline, ready).await.with_context(|| format!("{node} took no write in time"))?);
    }
    Ok(connected)
}

pub(crate) struct Client {
    connection: BufReader<TcpStream>,
    /// The subject of the answers.
    inbox: String,
}

impl Client {
    async fn open(node: SocketAddr) -> anyhow::Result<Self> {
        let mut connection = TcpStream::connect(node).await?;
        connection.set_nodelay(true)?;
        let inbox = format!("inbox.{}", fastrand::u64(..));
        connection.write_all(format!("CONNECT {{\"verbose\":false}}\r\nSUB {inbox} 1\r\n").as_bytes()).await?;
        Ok(Self { connection: BufReader::new(connection), inbox })
    }

    /// Publishes a message, and waits for an answer that is no error.
    async fn request(&mut self, subject: &str, payload: &[u8]) -> anyhow::Result<()> {
        let head = format!("PUB {subject} {} {}\r\n", self.inbox, payload.len());
        self.connection.write_all(&[head.as_bytes(), payload, b"\r\n"].concat()).await?;
        let mut answer = vec![0; self.next_message().await? + "\r\n".len()];
        self.connection.read_exact(&mut answer).await?;
        let answer = String::from_utf8_lossy(&answer);
        ensure!(!answer.contains(r#""error""#), "{answer}");
        Ok(())
    }

    /// Reads up to the payload of a message, and returns its length.
    async fn next_message(&mut self) -> anyhow::Result<usize> {
        loop {
            let mut line = String::new();
            self.connection.read_line(&mut line).await?;
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["MSG", .., length] => return Ok(length.parse()?),
                ["PING"] => self.connection.write_all(b"PONG\r\n").await?,
                ["INFO", ..] => {}
                _ => bail!("expected a message, got {line:?}"),
            }
        }
    }
}

impl Writer for Client {
    async fn write(&mut self, key: &str, value: &[u8]) -> anyhow::Result<()> {
        self.request(&format!("kv.{key}"), value).await
    }
}
