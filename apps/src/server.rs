//! Starts and stops the threads that serve apps.

use std::io;
use std::sync::Arc;

use amaters_cluster::tls::TlsFiles;
use amaters_cluster::{Handle, NodeId};
use prometheus::Registry;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::app::Services;
use crate::cluster::Cluster;
use crate::follower::Follower;
use crate::metrics::Monitors;
use crate::port::{Port, tls};
use crate::request::Handler;
use crate::routes::Routes;
use crate::sandbox::Sandbox;
use crate::sandbox::scheduler::{lower_priority, processors};
use crate::transaction::turns::Turns;
use crate::{LogPage, Traffic};

/// Settings of an [`AppServer`].
#[derive(Debug)]
pub struct ServerOptions {
    /// The node's id.
    pub id: NodeId,
    /// The port.
    pub listener: std::net::TcpListener,
    /// The certificate for TLS; `None` for plain HTTP.
    pub tls: Option<TlsFiles>,
    /// Maximum number of connections. Beyond it, the oldest is closed after its requests.
    pub max_connections: usize,
}

/// Serves the cluster's apps on one node, until it is stopped or dropped.
pub struct AppServer {
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
    serving: JoinHandle<()>,
    stop: watch::Sender<bool>,
    observer: Observer,
}

/// Shows the state of an [`AppServer`].
#[derive(Clone)]
pub struct Observer {
    routes: watch::Receiver<Arc<Routes>>,
    monitors: Arc<Monitors>,
}

impl AppServer {
    /// Starts to serve.
    ///
    /// # Errors
    /// There are no resources for threads or the engine, the certificate is invalid, or the registry
    /// has the metrics already.
    pub fn start(node: Handle, options: ServerOptions, registry: &Registry) -> io::Result<Self> {
        let ServerOptions { id, listener, tls, max_connections } = options;
        let cluster = Arc::new(Cluster::new(node));
        let monitors = Arc::new(Monitors::register(registry).map_err(io::Error::other)?);
        let services = Arc::new(Services {
            node_id: id.0,
            sandbox: Sandbox::new().map_err(io::Error::other)?,
            turns: Turns::new(cluster.clone(), id.0),
            monitors: monitors.clone(),
            cluster,
        });
        let tls = tls.map(tls::acceptor).transpose().map_err(io::Error::other)?;
        listener.set_nonblocking(true)?;
        // At least two threads, so that one is left while the other runs an endless loop.
        let mut threads = Builder::new_multi_thread();
        threads.worker_threads(processors().max(2)).thread_name("apps").on_thread_start(lower_priority());
        let runtime = threads.enable_all().build()?;
        let registered = {
            let _context = runtime.enter();
            tokio::net::TcpListener::from_std(listener)
        };
        let listener = match registered {
            Ok(listener) => listener,
            Err(error) => {
                runtime.shutdown_background();
                return Err(error);
            }
        };
        let ((publish, routes), (stop, stopping)) = (watch::channel(Arc::default()), watch::channel(false));
        runtime.spawn(Follower::new(services.clone(), publish).run());
        let port = Port { handler: Handler { services, routes: routes.clone() }, tls, stopping };
        let serving = runtime.spawn(port.serve(listener, max_connections));
        Ok(Self { runtime: Some(runtime), serving, stop, observer: Observer { routes, monitors } })
    }

    /// A view of this server for the admin port.
    #[must_use]
    pub fn observer(&self) -> Observer {
        self.observer.clone()
    }

    /// Closes the port, and waits up to 5 s for the requests in progress.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        let _ = (&mut self.serving).await; // a panic has been logged
    }
}

impl Drop for AppServer {
    fn drop(&mut self) {
        // A compilation can't be interrupted, so the threads are not awaited.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl Observer {
    /// Whether the node knows the cluster's apps, and has compiled their active versions.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.routes.borrow().are_loaded()
    }

    /// The requests of an app; `None` if this node does not know it.
    #[must_use]
    pub fn traffic(&self, app: &str) -> Option<Traffic> {
        self.monitors.get(app).map(|monitor| monitor.traffic())
    }

    /// The lines of an app's log from a [position](LogPage::next) on; 0 for all that are kept.
    #[must_use]
    pub fn log(&self, app: &str, position: u64) -> LogPage {
        self.monitors.get(app).map(|monitor| monitor.log.since(position)).unwrap_or_default()
    }
}
