//! Counts the requests for each path.

wit_bindgen::generate!({ path: "../wit", world: "app", generate_all });

use wasi::http::types::{Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam};
use wasi::keyvalue::{atomics, store};

pub struct Counter;
#[cfg(target_family = "wasm")] // native linkers refuse the export's name
export!(Counter);

impl exports::wasi::http::incoming_handler::Guest for Counter {
    fn handle(request: IncomingRequest, out: ResponseOutparam) {
        let bucket = store::open("default").expect("the host has this bucket");
        let path = request.path_with_query().unwrap_or_default();
        let count = atomics::increment(&bucket, &path, 1).expect("the store works");

        let response = OutgoingResponse::new(Fields::new());
        let body = response.body().expect("the body is taken once");
        ResponseOutparam::set(out, Ok(response));
        let text = format!("{count}\n");
        body.write().expect("it is taken once").blocking_write_and_flush(text.as_bytes()).expect("the client reads");
        OutgoingBody::finish(body, None).expect("the body is complete");
    }
}
