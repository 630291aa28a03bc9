//! The port of the apps: HTTP/1.1 and HTTP/2, with or without TLS.

mod activity;
pub(crate) mod tls;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use amaters_cluster::transport::{ConnectionLimit, ConnectionSlot};
use hyper::http::uri::Scheme;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::request::Handler;
use activity::Activity;

/// Time limit for the TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// Time limit for the head of a request, and for a connection on which nothing happens.
const IDLE: Duration = Duration::from_secs(75);

/// Maximum size of a request's head, in bytes.
const HEAD_BYTES: u32 = 64 << 10;

/// Maximum number of requests at a time on a connection with HTTP/2.
const STREAMS: u32 = 128;

/// Time for requests to complete when the node stops.
const DRAIN: Duration = Duration::from_secs(5);

/// Maximum number of connections that are being closed for new ones. Each still takes a file
/// descriptor, and the node must not run out of them.
const CLOSING: usize = 128;

/// Pause after a failed accept, mostly for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What the connections of the port share.
pub(crate) struct Port {
    pub(crate) handler: Handler,
    pub(crate) tls: Option<TlsAcceptor>,
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Port {
    /// Serves connections until the node stops, and then lets their requests complete.
    pub(crate) async fn serve(self, listener: TcpListener, max_connections: usize) {
        let (port, limit, mut connections) = (Arc::new(self), ConnectionLimit::new(max_connections), JoinSet::new());
        let mut stopped = pin!(port.stopped());
        loop {
            tokio::select! {
                () = &mut stopped => break,
                accepted = listener.accept(), if connections.len() < max_connections + CLOSING => match accepted {
                    Ok((stream, _)) => drop(connections.spawn(port.clone().connect(stream, limit.enter()))),
                    Err(error) => {
                        tracing::warn!(%error, "can't accept connections for apps: check the limit of open files");
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(ended) = connections.join_next() => if let Err(error) = ended {
                    tracing::error!(%error, "the task of an app's connection failed");
                },
            }
        }
        drop(listener);
        // Remaining requests are aborted when the set is dropped.
        let _ = timeout(DRAIN, async { while connections.join_next().await.is_some() {} }).await;
    }

    async fn stopped(&self) {
        let _ = self.stopping.clone().wait_for(|stopping| *stopping).await; // an error has the same meaning
    }

    async fn connect(self: Arc<Self>, stream: TcpStream, mut slot: ConnectionSlot) {
        let _ = stream.set_nodelay(true); // if this fails, the connection has ended
        let Some(tls) = &self.tls else { return self.converse(stream, Scheme::HTTP, slot).await };
        let handshake = tokio::select! {
            handshake = timeout(HANDSHAKE, tls.accept(stream)) => handshake,
            () = slot.evicted() => return,
        };
        match handshake {
            Ok(Ok(stream)) => self.converse(stream, Scheme::HTTPS, slot).await,
            Ok(Err(error)) => tracing::debug!(%error, "a TLS handshake for apps failed"),
            Err(_) => tracing::debug!("a TLS handshake for apps was too slow"),
        }
    }

    async fn converse(
        self: &Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        scheme: Scheme,
        mut slot: ConnectionSlot,
    ) {
        let activity = Activity::default();
        let service = service_fn(|mut request: hyper::Request<_>| {
            request.extensions_mut().insert(scheme.clone());
            let (port, busy) = (self.clone(), activity.busy());
            async move {
                let response = port.handler.answer(request).await;
                Ok::<_, Infallible>(response.map(|body| busy.until_sent(body)))
            }
        });
        let mut builder = Builder::new(TokioExecutor::new());
        builder.http1().timer(TokioTimer::new()).header_read_timeout(IDLE).max_buf_size(HEAD_BYTES as usize);
        builder.http2().max_concurrent_streams(STREAMS).max_header_list_size(HEAD_BYTES);
        let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
        tokio::select! {
            biased;
            _ = &mut connection => return, // an error is the client's, or is in the app's log
            () = activity.stalled(IDLE) => return,
            () = slot.evicted() => {}
            () = self.stopped() => {}
        }
        connection.as_mut().graceful_shutdown();
        let _ = timeout(DRAIN, connection).await;
    }
}
