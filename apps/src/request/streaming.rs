//! Runs a request once, with single operations. Its bodies are streams.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, SizeHint};
use hyper::{Request, Response};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::{Instant, timeout_at};
use ukehi_keyvalue::NodeBackend;
use wasmtime_wasi_http::{Error, WasiBody};

use super::body::{response_head, response_too_large};
use super::failure::Failure;
use crate::app::{App, Services};
use crate::logs::Output;
use crate::sandbox::{Instance, ResponseSender};
use crate::single_operations::SingleOperations;

/// Why the instance has failed. It is set before the instance is dropped, which ends its body.
type Ending = Arc<OnceLock<Failure>>;

/// Returns the response as soon as it has a head. The instance goes on in its own task, also if the
/// client disconnects, since it may have more operations to do.
pub(super) async fn run(
    services: Arc<Services>,
    app: Arc<App>,
    request: Request<WasiBody>,
    permit: OwnedSemaphorePermit,
    deadline: Instant,
) -> Result<Response<WasiBody>, Failure> {
    let (ending, (sender, head), (responded, has_responded)) =
        (Ending::default(), oneshot::channel(), oneshot::channel());
    let (task_app, task_ending) = (app.clone(), ending.clone());
    let task = tokio::spawn(async move {
        call(&services, &task_app, request, sender, deadline, &task_ending).await;
        drop(permit);
        // Without a response, the caller reports the failure.
        if let Some(failure) = task_ending.get()
            && has_responded.await != Ok(false)
        {
            task_app.monitor.failed(failure);
        }
    });
    let response = response_head(head).await;
    let _ = responded.send(response.is_ok()); // fails only if the instance has ended well
    match response {
        Ok(response) => Ok(response.map(|body| ResponseStream { body, sent: 0, app, ending }.boxed_unsync())),
        Err(failure) => {
            let _ = task.await; // a panic has been logged
            Err(ending.get().cloned().unwrap_or(failure))
        }
    }
}

async fn call(
    services: &Services,
    app: &App,
    request: Request<WasiBody>,
    sender: ResponseSender,
    deadline: Instant,
    ending: &Ending,
) {
    let room = match services.sandbox.room(app, deadline).await {
        Ok(room) => room,
        Err(failure) => {
            ending.get_or_init(|| failure);
            return;
        }
    };
    let output = Output::live(app.monitor.clone());
    let backend = SingleOperations { node: NodeBackend::new(services.cluster.node.clone()), reads: app.reads.clone() };
    let mut instance = Instance::new(room, Arc::new(backend), &output);
    let called = timeout_at(deadline, instance.handle(request, sender));
    if let Err(failure) = called.await.unwrap_or_else(|_| Err(Failure::timeout(app))) {
        ending.get_or_init(|| failure.after_effects());
    }
    drop(instance);
    output.flush();
}

/// A body that ends with an error if its instance has failed, so the client can't take a part of it
/// for the whole.
struct ResponseStream {
    body: WasiBody,
    sent: u64,
    app: Arc<App>,
    ending: Ending,
}

impl Body for ResponseStream {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
        self.sent += data.map_or(0, Bytes::len) as u64;
        let limit = self.app.settings().max_response_body;
        if self.sent > limit {
            self.app.monitor.failed(&response_too_large(limit));
            return Poll::Ready(Some(Err(Error::HttpResponseBodySize(Some(self.sent)))));
        }
        Poll::Ready(frame.or_else(|| self.ending.get().map(|_| Err(Error::HttpResponseIncomplete))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
