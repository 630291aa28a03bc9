//! Each protocol against a server on loopback. All requests have an endpoint and credentials of
//! their own, so that no library looks for those of a cloud.

mod credentials;
mod routes;
mod server;

use server::{Fault, Server};

use super::*;

const SCHEMES: [&str; 4] = ["s3", "gs", "az", "http"];

fn open(scheme: &str, server: &Server) -> RemoteWitness {
    let azure = format!("BlobEndpoint={}/account;SharedAccessSignature=sv=1&sig=secret", server.url);
    let variables = [
        ("AWS_ENDPOINT_URL", server.url.as_str()),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("GOOGLE_BASE_URL", &server.url),
        (
            "GOOGLE_SERVICE_ACCOUNT_KEY",
            r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#,
        ),
        ("AZURE_STORAGE_CONNECTION_STRING", &azure),
    ];
    let url = match scheme {
        "http" => format!("{}/bucket/pair?token=secret", server.url.replace("://", "://user:secret@")),
        scheme => format!("{scheme}://bucket/pair/"),
    };
    RemoteWitness::open_with(&url.parse().expect("it is valid"), variables).expect("the settings are complete")
}

async fn found(witness: &RemoteWitness) -> WitnessObject {
    witness.read().await.expect("the server answers").expect("the object exists")
}

async fn failure(witness: &RemoteWitness) -> String {
    witness.read().await.expect_err("the read fails").to_string()
}

#[tokio::test]
async fn a_write_replaces_only_the_version_that_it_names() {
    for scheme in SCHEMES {
        let server = Server::start(Fault::None);
        let witness = open(scheme, &server);
        let write = async |version, bytes: &str| witness.write(version, bytes.as_bytes()).await.expect(scheme);
        assert_eq!(witness.read().await.expect(scheme), None);
        assert_eq!(write(None, "one").await, WriteOutcome::Written);
        assert_eq!(write(None, "again").await, WriteOutcome::Conflict);
        let one = found(&witness).await;
        assert_eq!(one.bytes, b"one");
        assert_eq!(write(Some(&one.version), "two").await, WriteOutcome::Written);
        assert_eq!(write(Some(&one.version), "late").await, WriteOutcome::Conflict);
        let two = found(&witness).await;
        assert_eq!(two.bytes, b"two");
        server.state().object = None;
        assert_eq!(write(Some(&two.version), "deleted").await, WriteOutcome::Conflict);
        let state = server.state();
        assert!(
            state.requests.iter().all(|it| it.line.split('?').next().is_some_and(|it| it.ends_with("/bucket/pair")))
        );
    }
}

#[tokio::test]
async fn no_write_is_repeated() {
    for scheme in SCHEMES {
        for fault in [Fault::Answers(503, ""), Fault::LosesAnswers] {
            let server = Server::start(Fault::None);
            let witness = open(scheme, &server);
            witness.write(None, b"one").await.expect(scheme);
            let version = found(&witness).await.version;
            let before = server.state().requests.len();
            server.state().fault = fault;
            witness.write(Some(&version), b"two").await.expect_err(scheme);
            assert_eq!(server.state().requests.len(), before + 1, "{scheme}, {fault:?}");
        }
    }
}

#[tokio::test]
async fn a_server_that_ignores_a_condition_is_refused_by_both_nodes() {
    let any = "ignores If-Match or If-None-Match";
    let faults = [
        (Fault::IgnoresHeader("if-match"), any),
        (Fault::IgnoresHeader("if-none-match"), any),
        (Fault::IgnoresIfMatch { exists: true }, any),
        (Fault::IgnoresIfMatch { exists: false }, "while the object does not exist, as older versions of MinIO do"),
    ];
    let cases = ["s3", "az", "http"].into_iter().flat_map(|scheme| faults.map(|fault| (scheme, fault)));
    for (scheme, (fault, reason)) in cases.chain([("gs", (Fault::IgnoresHeader("x-goog-if-generation-match"), any))]) {
        let server = Server::start(fault);
        let said = open(scheme, &server).write(None, b"one").await.expect_err(scheme).to_string();
        assert!(said.contains(reason), "{scheme}, {fault:?}: {said}");
        assert_eq!(failure(&open(scheme, &server)).await, said);
    }
}

#[tokio::test]
async fn a_check_without_a_definite_answer_is_made_again() {
    let busy = "<Error><Code>ConditionalRequestConflict</Code></Error>";
    for scheme in ["s3", "http"] {
        for fault in [Fault::AnswersWrites(409, busy), Fault::AnswersWrites(503, "")] {
            let server = Server::start(fault);
            server.state().object = Some(b"one".to_vec());
            let witness = open(scheme, &server);
            let version = found(&witness).await.version;
            witness.write(Some(&version), b"two").await.expect_err("the check has no result");
            server.state().fault = Fault::IgnoresHeader("if-none-match");
            let said = witness.write(Some(&version), b"two").await.expect_err(scheme).to_string();
            assert!(said.contains("ignores If-Match or If-None-Match"), "{scheme}, {fault:?}: {said}");
        }
    }
}

#[tokio::test]
async fn a_server_that_wants_no_quotes_works_if_it_compares_etags_without_them() {
    for scheme in ["s3", "http"] {
        let server = Server::start(Fault::WantsNoQuotes { checks_others: true });
        let witness = open(scheme, &server);
        witness.write(None, b"one").await.expect(scheme);
        for bytes in [b"two", b"six"] {
            let version = found(&witness).await.version;
            assert_eq!(witness.write(Some(&version), bytes).await.expect(scheme), WriteOutcome::Written);
            assert_eq!(witness.write(Some(&version), b"late").await.expect(scheme), WriteOutcome::Conflict);
        }
        server.state().fault = Fault::WantsNoQuotes { checks_others: false };
        let version = found(&witness).await.version;
        let said = open(scheme, &server).write(Some(&version), b"ten").await.expect_err(scheme).to_string();
        assert!(said.contains("ignores If-Match"), "{said}");
    }
}

#[tokio::test]
async fn a_missing_folder_is_named() {
    for status in [404, 409] {
        let server = Server::start(Fault::AnswersWrites(status, ""));
        let said = open("http", &server).write(None, b"one").await.expect_err("there is no folder").to_string();
        assert!(said.ends_with("create the object's folder, or correct its path"), "{said}");
    }
}

#[tokio::test]
async fn a_new_process_checks_the_server_again() {
    let server = Server::start(Fault::None);
    open("http", &server).write(None, b"one").await.expect("the server is correct");
    server.state().fault = Fault::IgnoresHeader("if-match");
    let witness = open("http", &server);
    let version = found(&witness).await.version;
    witness.write(Some(&version), b"two").await.expect_err("the server has changed");
    assert!(failure(&witness).await.contains("ignores If-Match"));
}

#[tokio::test]
async fn etags_must_be_strong() {
    for scheme in ["s3", "http"] {
        for (etag, reason) in [("", "no ETag"), ("W/\"1\"", "a weak ETag"), ("\"same\"", "the same ETag")] {
            let server = Server::start(Fault::Etag(etag));
            let witness = open(scheme, &server);
            server.state().object = Some(b"one".to_vec());
            let _ = witness.read().await; // only the last case needs this, and succeeds
            server.state().object = Some(b"two".to_vec());
            let said = failure(&witness).await;
            assert!(said.contains(reason), "{scheme}: {said}");
        }
    }
}

#[tokio::test]
async fn errors_say_what_to_do_and_have_no_secrets() {
    for scheme in SCHEMES {
        let server =
            Server::start(Fault::Answers(403, "<Error><Code>ExpiredToken</Code><Token>secret</Token></Error>"));
        let witness = open(scheme, &server);
        let said = failure(&witness).await;
        assert!(said.starts_with("the server answered 403 Forbidden"), "{said}");
        assert!(said.contains("check the credentials") && !said.contains("secret"), "{said}");
        assert!(!format!("{witness:?}").contains("secret"));
        server.state().fault = Fault::LosesAnswers;
        let said = witness.write(None, b"one").await.expect_err(scheme).to_string();
        assert!(!said.contains("secret"), "{said}");
        server.state().object = Some(vec![0; 2000]);
        assert!(failure(&witness).await.contains("choose a name that is not in use"));
    }
}

#[tokio::test]
async fn a_missing_bucket_is_no_missing_object() {
    let server = Server::start(Fault::Answers(404, "<Error><Code>NoSuchBucket</Code></Error>"));
    let expected = "the server answered 404 Not Found (NoSuchBucket): create the bucket, or correct its name";
    assert_eq!(failure(&open("s3", &server)).await, expected);
    assert_eq!(open("s3", &server).write(None, b"one").await.expect_err("no bucket").to_string(), expected);
    server.state().fault = Fault::Answers(301, "");
    assert!(failure(&open("s3", &server)).await.contains("set AWS_REGION"));
}
