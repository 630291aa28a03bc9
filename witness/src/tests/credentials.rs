//! Credentials from variables and files.

use std::fs;
use std::path::Path;

use super::server::{Fault, Server};
use super::*;

fn open_in(home: &Path, url: &str, variables: &[(&str, &str)]) -> Result<RemoteWitness, OpenError> {
    let home = [("HOME", home.to_str().expect("the path is text"))];
    RemoteWitness::open_with(&url.parse().expect("it is valid"), home.iter().chain(variables).copied())
}

fn home_with(files: &[(&str, &str)]) -> tempfile::TempDir {
    let home = tempfile::tempdir().expect("a directory");
    for (name, text) in files {
        let file = home.path().join(name);
        fs::create_dir_all(file.parent().expect("it is in a directory")).expect("it can be made");
        fs::write(file, text).expect("it can be written");
    }
    home
}

/// The header `Authorization` of a read.
async fn authorization(witness: &RemoteWitness, server: &Server) -> String {
    witness.read().await.expect("the server answers");
    server.header("authorization")
}

#[tokio::test]
async fn variables_go_before_the_profile_of_aws() {
    let server = Server::start(Fault::None);
    let config =
        format!("[default]\nregion=one\nendpoint_url={0}\n[profile b]\nregion=two\nendpoint_url={0}/", server.url);
    let keys = "[default]\naws_access_key_id=A\naws_secret_access_key=a\n\
                [b]\naws_access_key_id=B\naws_secret_access_key=b\naws_session_token=token";
    let home = home_with(&[(".aws/config", &config), (".aws/credentials", keys)]);
    for (variables, key, region, token) in [
        (&[("AWS_PROFILE", "")][..], "A", "one", ""),
        (&[("AWS_PROFILE", "b")], "B", "two", "token"),
        (&[("AWS_PROFILE", "b"), ("AWS_DEFAULT_REGION", "three")], "B", "three", "token"),
        (&[("AWS_PROFILE", "b"), ("AWS_ACCESS_KEY_ID", "C\r"), ("AWS_SECRET_ACCESS_KEY", "c")], "C", "two", ""),
    ] {
        // The endpoint is named twice, so that no fault in reading the files sends a request elsewhere.
        let variables = [variables, &[("AWS_ENDPOINT_URL_S3", server.url.as_str())]].concat();
        let witness = open_in(home.path(), "s3://bucket/pair", &variables).expect("there are keys");
        let signed = authorization(&witness, &server).await;
        assert!(
            signed.contains(&format!("Credential={key}/")) && signed.contains(&format!("/{region}/s3/")),
            "{signed}"
        );
        assert_eq!(server.header("x-amz-security-token"), token);
    }
    let of_profile = aws::Settings::read(&Environment::new([("HOME", home.path().to_string_lossy())]));
    assert!(!of_profile.expect("there are keys").is_amazon(), "the profile names an endpoint");
}

#[tokio::test]
async fn renewed_keys_need_no_restart() {
    let server = Server::start(Fault::None);
    let home = home_with(&[("keys", "[default]\naws_access_key_id=OLD\naws_secret_access_key=a")]);
    let file = home.path().join("keys");
    let variables = [("AWS_ENDPOINT_URL", &*server.url), ("AWS_SHARED_CREDENTIALS_FILE", &*file.to_string_lossy())];
    let witness = open_in(home.path(), "s3://bucket/pair", &variables).expect("there are keys");
    assert!(authorization(&witness, &server).await.contains("Credential=OLD/"));
    fs::write(&file, "[default]\naws_access_key_id=NEW\naws_secret_access_key=b").expect("it can be written");
    assert!(authorization(&witness, &server).await.contains("Credential=NEW/"));
}

#[tokio::test]
async fn azure_takes_the_variables_and_the_file_of_its_command_line() {
    let server = Server::start(Fault::None);
    let home = home_with(&[(".azure/config", "[storage]\naccount = filed\nkey = a2V5\n")]);
    let endpoint = ("AZURE_STORAGE_ENDPOINT", server.url.as_str());
    // With this type, a missing key is an error, and no managed identity is asked.
    let by_key = ("AZURE_CREDENTIAL_TYPE", "access_key");
    for (variables, account) in [
        (&[][..], "filed"),
        (&[("AZURE_STORAGE_ACCOUNT", "named"), ("AZURE_STORAGE_KEY", "a2V5")], "named"),
        (&[("AZURE_STORAGE_CONNECTION_STRING", "AccountName=joined;AccountKey=a2V5cw==;")], "joined"),
    ] {
        let variables = [variables, &[endpoint, by_key]].concat();
        let witness = open_in(home.path(), "az://container/pair", &variables).expect(account);
        assert!(authorization(&witness, &server).await.starts_with(&format!("SharedKey {account}:")));
    }
}

#[tokio::test]
async fn an_http_server_gets_the_user_and_the_query() {
    let server = Server::start(Fault::None);
    assert_eq!(authorization(&open("http", &server), &server).await, "Basic dXNlcjpzZWNyZXQ=");
    assert_eq!(server.state().requests[0].line, "GET /bucket/pair?token=secret");
}

/// Opening sends no request.
#[test]
fn incomplete_settings_are_explained() {
    let profiles = "[profile sso]\nsso_session=a\n[profile half]\naws_access_key_id=A";
    let home = home_with(&[(".aws/config", profiles)]);
    let own = ("AWS_ENDPOINT_URL", "http://127.0.0.1:9");
    let keys = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")];
    for (url, variables, reason) in [
        ("s3://b/n", &[own][..], "no credentials for S3: set AWS_ACCESS_KEY_ID"),
        ("s3://b/n", &[own, ("AWS_PROFILE", "other")], "AWS_PROFILE is other: expected a profile in"),
        ("s3://b/n", &[own, ("AWS_PROFILE", "sso")], "the profile sso uses sso_session"),
        ("s3://b/n", &[own, ("AWS_PROFILE", "half")], "the profile half has no aws_secret_access_key"),
        ("s3://b/n", &[own, keys[0]], "Missing SecretAccessKey"),
        ("s3://b/n", &[("AWS_ENDPOINT_URL", "127.0.0.1:9"), keys[0], keys[1]], "expected http://HOST:PORT"),
        ("az://b/n", &[], "set AZURE_STORAGE_ACCOUNT"),
        ("gs://b/n", &[("GOOGLE_APPLICATION_CREDENTIALS", "no-such-file")], "GOOGLE_APPLICATION_CREDENTIALS"),
    ] {
        let said = open_in(home.path(), url, variables).expect_err(reason).to_string();
        assert!(said.contains(reason), "{said}");
    }
}

/// Only settings are read: no client is built, so nothing can connect to the machine's metadata service.
#[test]
fn without_a_complete_source_of_credentials_a_disabled_metadata_service_is_an_error() {
    let home = home_with(&[(".aws/config", "[profile half]\nweb_identity_token_file=token")]);
    let usual = [("HOME", home.path().to_str().expect("the path is text")), ("AWS_EC2_METADATA_DISABLED", "TRUE")];
    let read =
        |variables: &[(&str, &str)]| aws::Settings::read(&Environment::new([&usual, variables].concat())).map(drop);
    let (token, role) = (("AWS_WEB_IDENTITY_TOKEN_FILE", "token"), ("AWS_ROLE_ARN", "role"));
    let uri = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://localhost/credentials");
    for variables in [
        &[][..],
        &[token],
        &[uri],
        &[("AWS_PROFILE", "half")],
        &[("AWS_SKIP_SIGNATURE", "false")],
        &[("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://localhost")],
        &[("AWS_METADATA_ENDPOINT", "http://localhost"), ("AWS_ENDPOINT_URL", "http://localhost")],
    ] {
        let said = read(variables).expect_err("it would ask the machine").to_string();
        assert!(said.contains("AWS_EC2_METADATA_DISABLED forbids"), "{variables:?}: {said}");
    }
    for variables in [
        &[token, role][..],
        &[("AWS_PROFILE", "half"), role],
        &[uri, ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token")],
        &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/credentials")],
        &[("AWS_SKIP_SIGNATURE", "true")],
    ] {
        assert!(read(variables).is_ok(), "{variables:?}");
    }
}
