//! An app with many behaviours, hostile ones too. The last segment of the path names one, and the
//! query has its arguments: `/probe/set?key&value`.

wit_bindgen::generate!({
    path: ["../../../examples/apps/wit", "probe.wit"],
    world: "test:app-probe/probe",
    generate_all,
});

use std::hint::black_box;

use wasi::clocks::monotonic_clock;
use wasi::http::outgoing_handler;
use wasi::http::types::{
    Fields, IncomingBody, IncomingRequest, OutgoingBody, OutgoingRequest, OutgoingResponse, ResponseOutparam, Scheme,
};
use wasi::io::streams::{OutputStream, StreamError};
use wasi::keyvalue::store::{self, Bucket};
use wasi::keyvalue::{atomics, batch};

struct Probe;
export!(Probe);

/// Runs while the component is instantiated. The setting `start-after` names a key to wait for.
#[unsafe(no_mangle)]
extern "C" fn _initialize() {
    let key = config("start-after");
    if !key.is_empty() {
        print("waiting to start\n", 1);
        await_key(&store::open("").expect("each app has this bucket"), &key);
    }
}

impl exports::wasi::http::incoming_handler::Guest for Probe {
    fn handle(request: IncomingRequest, out: ResponseOutparam) {
        let target = request.path_with_query().unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let (behaviour, arguments) =
            (path.rsplit('/').next().unwrap_or_default(), query.split('&').collect::<Vec<_>>());
        let bucket = store::open("").expect("each app has this bucket");
        match behaviour {
            "silent" => {}
            "truncate" => truncate(&bucket, out),
            "flood" => respond(out, |stream| while stream.blocking_write_and_flush(&[b'x'; 4096]).is_ok() {}),
            // Sends a part, and the rest once a key exists.
            "stream" => respond(out, |stream| {
                write(stream, b"first");
                await_key(&bucket, arguments[0]);
                assert_ne!(arguments.get(1), Some(&"trap"));
                write(stream, b" second");
            }),
            _ => {
                let text = match behaviour {
                    "target" => target.clone(),
                    "echo" => read(&request.consume().expect("it is taken once")),
                    _ => answer(&bucket, behaviour, &arguments),
                };
                respond(out, |stream| write(stream, text.as_bytes()));
            }
        }
    }
}

fn answer(bucket: &Bucket, behaviour: &str, arguments: &[&str]) -> String {
    let count = |text: &str| text.parse::<usize>().expect("a number");
    match (behaviour, arguments) {
        ("get", [key]) => get(bucket, key),
        ("increment", [key]) => {
            let sum = atomics::increment(bucket, key, 1).map_or_else(|error| format!("{error:?}"), |it| it.to_string());
            format!("{sum}{}", config("suffix"))
        }
        ("buy", _) => buy(bucket),
        ("total", _) => (number(bucket, "left") + number(bucket, "sold")).to_string(),
        // Takes a seat if the bucket has fewer keys than there are seats.
        ("sit", [name, seats]) if list(bucket).len() < count(seats) => set(bucket, name, "seated"),
        ("sit", _) => "full".to_owned(),
        ("replace-and-list", [old, new]) => {
            bucket.delete(old).expect("the store works");
            set(bucket, new, "new");
            list(bucket).join(",")
        }
        ("swap", [key]) => swap(bucket, key),
        ("bucket", [name, key]) => match store::open(name) {
            Ok(other) => format!("{} {:?}", get(&other, key), other.set(key, b"written").is_ok()),
            Err(_) => "no such bucket".to_owned(),
        },
        ("config", [key]) => config(key),
        ("all-config", _) => format!("{:?}", wasi::config::store::get_all().expect("it has no errors")),
        ("print", [text]) => print(&format!("{text} \u{1b}[2J\n"), 1),
        ("call", [authority, path]) => call(authority, path),
        ("sleep", [milliseconds]) => sleep(count(milliseconds) as u64),
        ("keys", [keys]) => (0..count(keys)).map(|key| set(bucket, &format!("many/{key}"), "x")).count().to_string(),
        ("large-values", [keys]) => {
            (0..count(keys)).map(|key| set(bucket, &format!("large/{key}"), &"x".repeat(1 << 20))).count().to_string()
        }
        ("write-and-trap", [key]) => panic!("{}", set(bucket, key, "written")),
        ("loop", _) => loop {
            black_box(());
        },
        ("chatter", _) => print("chatter\n", usize::MAX),
        ("memory", _) => std::iter::repeat_with(|| black_box(vec![1_u8; 1 << 20]).leak()).count().to_string(),
        ("handles", _) => std::iter::repeat_with(|| std::mem::forget(Fields::new())).count().to_string(),
        ("hoard", [bodies]) => (0..count(bodies)).map(|_| hoard()).count().to_string(),
        ("list", [times]) => (0..count(times)).map(|_| list(bucket).len()).sum::<usize>().to_string(),
        ("long-keys", [keys]) => (0..count(keys)).map(|key| get(bucket, &format!("{key:60000}"))).collect(),
        ("recursion", _) => recurse(0).to_string(),
        _ => "hello".to_owned(),
    }
}

/// Correct only if the request is a transaction.
fn buy(bucket: &Bucket) -> String {
    let left = number(bucket, "left");
    if left == 0 {
        return "sold out".to_owned();
    }
    let sold = (number(bucket, "sold") + 1).to_string();
    set(bucket, "left", &(left - 1).to_string());
    set(bucket, "sold", &sold);
    print(&format!("sold {sold}\n"), 1);
    sold
}

/// Swaps with a handle that an own write has made outdated, and then with the fresh one.
fn swap(bucket: &Bucket, key: &str) -> String {
    let outdated = atomics::Cas::new(bucket, key).expect("the store works");
    batch::set_many(bucket, &[(key.to_owned(), b"between".to_vec())]).expect("the store works");
    let Err(atomics::CasError::CasFailed(fresh)) = atomics::swap(outdated, b"lost") else {
        return "swapped".to_owned();
    };
    atomics::swap(fresh, b"won").expect("the key is as it was read");
    get(bucket, key)
}

fn get(bucket: &Bucket, key: &str) -> String {
    String::from_utf8(bucket.get(key).expect("the store works").unwrap_or_default()).expect("values are text")
}

fn number(bucket: &Bucket, key: &str) -> u64 {
    get(bucket, key).parse().unwrap_or(0)
}

fn set(bucket: &Bucket, key: &str, value: &str) -> String {
    bucket.set(key, value.as_bytes()).expect("the store works");
    value.to_owned()
}

fn list(bucket: &Bucket) -> Vec<String> {
    let mut page = bucket.list_keys(None).expect("the store works");
    let mut keys = page.keys;
    while let Some(cursor) = page.cursor {
        page = bucket.list_keys(Some(&cursor)).expect("the store works");
        keys.extend(page.keys);
    }
    keys
}

fn await_key(bucket: &Bucket, key: &str) {
    while !bucket.exists(key).expect("the store works") {
        sleep(10);
    }
}

fn sleep(milliseconds: u64) -> String {
    monotonic_clock::subscribe_duration(milliseconds * 1_000_000).block();
    "awake".to_owned()
}

fn config(key: &str) -> String {
    wasi::config::store::get(key).expect("it has no errors").unwrap_or_default()
}

fn print(text: &str, times: usize) -> String {
    let stdout = wasi::cli::stdout::get_stdout();
    (0..times).for_each(|_| write(&stdout, text.as_bytes()));
    "printed".to_owned()
}

fn call(authority: &str, path: &str) -> String {
    let request = OutgoingRequest::new(Fields::new());
    request.set_scheme(Some(&Scheme::Http)).expect("it is valid");
    request.set_authority(Some(authority)).expect("it is valid");
    request.set_path_with_query(Some(path)).expect("it is valid");
    let pending = outgoing_handler::handle(request, None).expect("the request is valid");
    pending.subscribe().block();
    match pending.get().expect("it is ready").expect("it is taken once") {
        Ok(response) => format!("{} {}", response.status(), read(&response.consume().expect("it is taken once"))),
        Err(code) => format!("{code:?}"),
    }
}

/// Writes a key, and sends less than it announces. It neither finishes nor drops the body.
fn truncate(bucket: &Bucket, out: ResponseOutparam) {
    set(bucket, "truncated", "written");
    let headers = Fields::from_list(&[("content-length".to_owned(), b"1000".to_vec())]).expect("it is valid");
    let response = OutgoingResponse::new(headers);
    let body = response.body().expect("it is taken once");
    ResponseOutparam::set(out, Ok(response));
    write(&body.write().expect("it is taken once"), b"a part");
    std::mem::forget(body);
}

/// Keeps a response whose body is in the host's buffer.
fn hoard() {
    let response = OutgoingResponse::new(Fields::new());
    let body = response.body().expect("it is taken once");
    let stream = body.write().expect("it is taken once");
    let room = stream.check_write().expect("it is open");
    stream.write(&vec![0; room as usize]).expect("it has room");
    std::mem::forget(response);
}

fn recurse(depth: u64) -> u64 {
    if black_box(depth) == u64::MAX { 0 } else { black_box(recurse(depth + 1)) + 1 }
}

fn respond(out: ResponseOutparam, write_body: impl FnOnce(&OutputStream)) {
    let response = OutgoingResponse::new(Fields::new());
    let body = response.body().expect("it is taken once");
    ResponseOutparam::set(out, Ok(response));
    write_body(&body.write().expect("it is taken once"));
    OutgoingBody::finish(body, None).expect("the body is complete");
}

fn write(stream: &OutputStream, bytes: &[u8]) {
    bytes.chunks(4096).for_each(|part| stream.blocking_write_and_flush(part).expect("the host reads"));
}

fn read(body: &IncomingBody) -> String {
    let (stream, mut bytes) = (body.stream().expect("it is taken once"), Vec::new());
    loop {
        match stream.blocking_read(1 << 16) {
            Ok(part) => bytes.extend(part),
            Err(StreamError::Closed) => return String::from_utf8(bytes).expect("bodies are text"),
            Err(StreamError::LastOperationFailed(_)) => return "broken body".to_owned(),
        }
    }
}
