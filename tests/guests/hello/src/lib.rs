//! An app that only answers. It imports nothing but `wasi:http`, so any host can run it.

wit_bindgen::generate!({
    path: "../../../examples/apps/wit",
    inline: "package test:hello; world hello { export wasi:http/incoming-handler@0.2.10; }",
    generate_all,
});

use wasi::http::types::{Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam};

struct Hello;
export!(Hello);

impl exports::wasi::http::incoming_handler::Guest for Hello {
    fn handle(_: IncomingRequest, out: ResponseOutparam) {
        let headers = Fields::from_list(&[("content-length".to_owned(), b"6".to_vec())]).expect("it is valid");
        let response = OutgoingResponse::new(headers);
        let body = response.body().expect("the body is taken once");
        ResponseOutparam::set(out, Ok(response));
        body.write().expect("it is taken once").blocking_write_and_flush(b"hello\n").expect("the client reads");
        OutgoingBody::finish(body, None).expect("the body is complete");
    }
}
