//! An S3 server on loopback: moto, behind a proxy that counts writes and can be stopped.

use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;

use ukehi_harness::external_programs::{ExternalPrograms, skip};
use ukehi_harness::process::{free_ports, wait_until};

/// Serves until its input ends, which is when the tests' process does.
const SERVE: &str = "import sys; from moto.server import ThreadedMotoServer as Server; \
                     Server('127.0.0.1', int(sys.argv[1]), verbose=False).start(); sys.stdin.read()";

/// The server that all tests share.
struct Moto {
    /// Locked for each request, since moto does not check a condition and write in one step.
    address: Mutex<SocketAddr>,
    _process: Child,
}

/// The bucket of one test.
pub(crate) struct Bucket {
    pub(crate) name: String,
    proxy: SocketAddr,
    state: Arc<ProxyState>,
}

#[derive(Default)]
struct ProxyState {
    is_stopped: AtomicBool,
    writes: AtomicU64,
    /// Requests that a bucket's policy should forbid.
    unconditional: AtomicU64,
}

impl Bucket {
    /// Creates a bucket. Prints a line and returns `None` if moto can't be installed.
    pub(crate) fn create() -> Option<Self> {
        static MOTO: OnceLock<Option<Moto>> = OnceLock::new();
        let moto = MOTO.get_or_init(|| Moto::start().inspect_err(|why| skip("a witness in S3", why)).ok()).as_ref()?;
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let proxy = listener.local_addr().expect("it is bound");
        let name = format!("bucket-{}", proxy.port());
        let address = moto.address.lock().expect("no request panics");
        ureq::put(format!("http://{address}/{name}")).send_empty().expect("moto creates a bucket");
        let state = Arc::new(ProxyState::default());
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                thread::spawn(move || forward(client, moto, &state));
            }
        });
        Some(Self { name, proxy, state })
    }

    /// The variables of a node. With endpoint and keys, it looks for no others.
    pub(crate) fn variables(&self) -> [(&'static str, OsString); 5] {
        let endpoint = format!("http://{}", self.proxy);
        [
            ("AWS_ENDPOINT_URL", endpoint.clone().into()),
            ("AWS_ENDPOINT_URL_S3", endpoint.into()),
            ("AWS_ACCESS_KEY_ID", "test".into()),
            ("AWS_SECRET_ACCESS_KEY", "secret-of-the-test".into()),
            ("AWS_PROFILE", "".into()),
        ]
    }

    /// Leaves all requests without an answer, or serves them again.
    pub(crate) fn set_stopped(&self, is_stopped: bool) {
        self.state.is_stopped.store(is_stopped, Ordering::Relaxed);
    }

    /// The number of writes that nodes have sent, all of which must have had a condition.
    pub(crate) fn writes(&self) -> u64 {
        assert_eq!(self.state.unconditional.load(Ordering::Relaxed), 0, "writes without a condition");
        self.state.writes.load(Ordering::Relaxed)
    }
}

impl Moto {
    fn start() -> Result<Self, String> {
        let programs = ExternalPrograms::copy("s3", "requirements.txt");
        programs.install_pip()?;
        let [address] = free_ports();
        let mut serve = Command::new("python3");
        serve
            .args(["-c", SERVE, &address.port().to_string()])
            .env("PYTHONPATH", programs.folder())
            .stdin(Stdio::piped());
        let mut process = serve.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("pip has run in it");
        wait_until("moto listens", || {
            assert!(matches!(process.try_wait(), Ok(None)), "moto has ended: try {serve:?}");
            TcpStream::connect(address).ok()
        });
        Ok(Self { address: Mutex::new(address), _process: process })
    }
}

/// Forwards one request. moto closes each connection after its answer.
fn forward(mut client: TcpStream, moto: &Moto, state: &ProxyState) -> io::Result<()> {
    let mut reader = BufReader::new(&client);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head)? == 0 {
            return Ok(());
        }
    }
    let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    let mut body = vec![0; header("content-length").map_or(0, |length| length.parse().expect("a number"))];
    reader.read_exact(&mut body)?;
    if !head.starts_with("GET ") {
        let has_condition = header("if-match").or(header("if-none-match")).is_some();
        let counter = if has_condition { &state.writes } else { &state.unconditional };
        counter.fetch_add(1, Ordering::Relaxed);
    }
    if state.is_stopped.load(Ordering::Relaxed) {
        return reader.read_to_end(&mut body).map(drop); // until the node gives up
    }
    let address = moto.address.lock().expect("no request panics");
    let mut server = TcpStream::connect(*address)?;
    server.write_all(&[head.as_bytes(), &body].concat())?;
    io::copy(&mut server, &mut client).map(drop)
}
