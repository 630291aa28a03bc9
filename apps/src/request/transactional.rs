//! Runs a request as a transaction: again after each conflict, until its time is over.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use amaters_cluster::node::Consistency;
use http_body_util::BodyExt as _;
use hyper::header::CONTENT_LENGTH;
use hyper::{Method, Request, Response, StatusCode};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};
use wasmtime_wasi_http::WasiBody;

use super::body::{Buffered, response_head, response_too_large, response_unfinished};
use super::failure::{Failure, Reason};
use crate::app::{App, Services};
use crate::cluster::PAUSE;
use crate::logs::Output;
use crate::sandbox::{Instance, Room};
use crate::transaction::turns::Turn;
use crate::transaction::{Abort, Transaction};

/// Returns the response once the request's writes are committed, or `None` if another version of the
/// app has to run it.
pub(super) async fn run(
    services: &Services,
    app: &App,
    request: impl Fn() -> Request<WasiBody>,
    deadline: Instant,
) -> Result<Option<Response<WasiBody>>, Failure> {
    let (mut turn, mut writes) = (None::<Turn>, app.has_written.load(Ordering::Relaxed));
    // The failure to report if the time is over during the next run.
    let mut late = None;
    loop {
        let room = services.sandbox.room(app, deadline).await.map_err(|full| late.take().unwrap_or(full))?;
        let first_read = if writes { Consistency::Local } else { Consistency::Linearizable };
        let transaction = Arc::new(Transaction::new(services, app, first_read, turn.as_ref()));
        let (began, output) = (Instant::now(), Output::held(app.monitor.clone()));
        let ran = timeout_at(deadline, run_once(room, app, request(), &transaction, &output)).await;
        let run_time = began.elapsed();
        if let Some(turn) = &mut turn {
            turn.pass_on(transaction.saw_queue(turn.key()));
        }
        writes = transaction.has_writes();
        let result = match ran {
            Err(_) => Err(Abort::Failed(late.take().unwrap_or_else(|| Failure::timeout(app)))),
            Ok(Ok(response)) if writes => transaction.commit(&services.turns, turn.as_mut()).await.map(|()| response),
            Ok(Ok(response)) => transaction.validate().await.map(|()| response),
            // The app may have failed because its reads did not fit together.
            Ok(Err(failed @ Abort::Failed(_))) => transaction.validate().await.and(Err(failed)),
            Ok(Err(abort)) => Err(abort),
        };
        let failure = match result {
            Ok(response) => {
                output.flush();
                app.has_written.store(writes, Ordering::Relaxed);
                return Ok(Some(response));
            }
            Err(Abort::Failed(failure)) => {
                output.flush();
                return Err(failure);
            }
            Err(Abort::Outdated) => return Ok(None),
            Err(Abort::Unavailable(reason)) => {
                sleep(PAUSE).await;
                Failure::unavailable(reason)
            }
            Err(Abort::Conflict(key)) => {
                app.monitor.conflicts.inc();
                // A linearizable first read may be all that a request without writes needs.
                if writes || first_read == Consistency::Linearizable {
                    turn = timeout_at(deadline, services.turns.wait(key, turn.take(), run_time)).await.ok();
                }
                Failure::new(Reason::Conflict, "other requests kept changing the same keys, and nothing was changed")
            }
        };
        if Instant::now() >= deadline {
            return Err(failure);
        }
        late = Some(failure);
    }
}

/// Runs the request in a new instance, and buffers its response.
async fn run_once(
    room: Room<'_>,
    app: &App,
    request: Request<WasiBody>,
    transaction: &Arc<Transaction>,
    output: &Output,
) -> Result<Response<WasiBody>, Abort> {
    let (is_head, (sender, head)) = (request.method() == Method::HEAD, oneshot::channel());
    // The instance is dropped when its call ends, and with it all that could keep the body open.
    let call = async {
        let mut instance = Instance::new(room, transaction.clone(), output);
        instance.handle(request, sender).await
    };
    let response = async {
        let (mut head, body) = response_head(head).await?.into_parts();
        let (body, limit) = (body.map_err(|_| response_unfinished()), app.settings().max_response_body);
        let body = Buffered::read(body, app, limit, response_too_large).await?;
        // The server sends the true length. A body that the app has left open ends without an error.
        let announced = if is_head { None } else { head.headers.remove(CONTENT_LENGTH) };
        let announced = announced.and_then(|length| length.to_str().ok()?.parse::<usize>().ok());
        let has_body = !matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
        if has_body && announced.is_some_and(|length| length != body.len()) {
            return Err(response_unfinished());
        }
        Ok(Response::from_parts(head, body.to_body()))
    };
    let (mut call, mut response) = (pin!(call), pin!(response));
    let both = async {
        tokio::select! {
            biased;
            called = &mut call => called.map(|()| response)?.await,
            response = &mut response => match response {
                Ok(response) => call.await.map(|()| response),
                // A trap that follows is the better explanation.
                Err(failure @ Failure { reason: Reason::NoResponse, .. }) => call.await.and(Err(failure)),
                Err(failure) => Err(failure),
            },
        }
    };
    tokio::select! {
        biased;
        result = both => result.map_err(Abort::Failed),
        abort = transaction.aborted() => Err(abort),
    }
}
