//! Detects addresses of the wrong port in membership changes. Each node has one port for clients,
//! one for operators and one for other nodes, which is the one that members need. With a wrong one,
//! the nodes would not find each other after the next restart.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Time limit for the check. An address that does not answer is accepted, since the node may not be
/// running yet.
const PATIENCE: Duration = Duration::from_millis(500);

/// Error for the first address that is a port for clients or operators; `None` if there is none.
pub(super) async fn find_wrong_port(addresses: &[&str]) -> Option<String> {
    for address in addresses {
        if let Ok(Ok(true)) = timeout(PATIENCE, is_of_clients(address)).await {
            return Some(format!(
                "{address} is a port for clients or operators: expected the one for other \
                 nodes (its --listen)"
            ));
        }
    }
    None
}

/// Whether a client's `PING` is answered as by a port for clients or operators. The port for nodes
/// replies with another error or, with TLS, not at all.
async fn is_of_clients(address: &str) -> io::Result<bool> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"*1\r\n$4\r\nPING\r\n").await?;
    let mut answer = [0; 5];
    stream.read_exact(&mut answer).await?;
    Ok([b"+PONG", b"-NOAU", b"HTTP/"].contains(&&answer))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::resp::tests::count_only_idle_time;

    #[tokio::test(start_paused = true)]
    async fn only_client_and_admin_ports_are_rejected() {
        count_only_idle_time();
        for (answer, is_refused) in
            [("+PONG\r\n", true), ("HTTP/1.1 400 Bad Request\r\n", true), ("-ERR this port", false)]
        {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = listener.local_addr().expect("it has one").to_string();
            tokio::spawn(async move {
                let (mut stream, _) = listener.accept().await.expect("it is asked");
                stream.write_all(answer.as_bytes()).await.expect("it hears");
                let _ = stream.read(&mut [0; 16]).await;
            });
            let refused = find_wrong_port(&[&address]).await;
            assert_eq!(refused.is_some(), is_refused, "{refused:?}");
        }
        assert_eq!(find_wrong_port(&["127.0.0.1:1"]).await, None);
    }
}
