//! Detects connections that are idle, or whose client does not read.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use wasmtime_wasi_http::{Error, WasiBody};

/// Maximum size of a frame. The server asks for the next one when the client has read most of the
/// last, so a slow download counts as progress.
const FRAME_BYTES: usize = 64 << 10;

/// The activity of a connection.
#[derive(Clone, Default)]
pub(super) struct Activity(Arc<Counters>);

#[derive(Default)]
struct Counters {
    /// Number of requests for which the connection waits for an app, whose timeout limits that.
    busy: AtomicUsize,
    /// Counts the ends of such waits.
    progress: AtomicU64,
}

/// The connection waits for an app until this is dropped.
pub(super) struct Busy(Activity);

/// A response's body, which counts as busy while its next frame is not ready.
pub(super) struct WatchedBody {
    body: WasiBody,
    /// The rest of a long frame.
    rest: Bytes,
    activity: Activity,
    busy: Option<Busy>,
}

impl Activity {
    pub(super) fn busy(&self) -> Busy {
        self.0.busy.fetch_add(1, Ordering::Relaxed);
        Busy(self.clone())
    }

    /// Returns once the connection has waited only for its client, for one to two `periods`.
    pub(super) async fn stalled(&self, period: Duration) {
        loop {
            let before = self.0.progress.load(Ordering::Relaxed);
            tokio::time::sleep(period).await;
            if self.0.busy.load(Ordering::Relaxed) == 0 && self.0.progress.load(Ordering::Relaxed) == before {
                return;
            }
        }
    }
}

impl Busy {
    pub(super) fn until_sent(self, body: WasiBody) -> WatchedBody {
        WatchedBody { body, rest: Bytes::new(), activity: self.0.clone(), busy: None }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.0.progress.fetch_add(1, Ordering::Relaxed);
        self.0.0.busy.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let busy = self.activity.busy();
        let mut frame = if self.rest.is_empty() {
            Pin::new(&mut self.body).poll_frame(context)
        } else {
            Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.rest)))))
        };
        if let Poll::Ready(Some(Ok(frame))) = &mut frame
            && let Some(data) = frame.data_mut().filter(|data| data.len() > FRAME_BYTES)
        {
            self.rest = data.split_off(FRAME_BYTES);
        }
        self.busy = frame.is_pending().then_some(busy);
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.len() as u64;
        self.body.size_hint().exact().map_or_else(SizeHint::new, |bytes| SizeHint::with_exact(bytes + rest))
    }
}
