//! Options for the witness.

use super::*;

#[test]
#[cfg(feature = "witness")]
fn the_witness_comes_from_any_source_and_is_shown_without_secrets() {
    let url = "https://user:secret@host/pair?token=secret";
    for (flags, variables, file) in [
        (format!("--witness {url} --witness-delay 3s"), String::new(), String::new()),
        (String::new(), format!("UKEHI_WITNESS={url}\nUKEHI_WITNESS_DELAY=3s"), String::new()),
        (String::new(), String::new(), format!("witness = '{url}'\nwitness-delay = '3s'")),
    ] {
        let options = resolve(&format!("--data-dir d {flags}"), &variables, &file).expect("valid options");
        let summary = options.summary();
        assert_eq!((&*summary["witness"], &*summary["witness-delay"]), ("https://host/pair", "3s"));
        assert!(!format!("{options:?}").contains("secret"));
    }
}

#[test]
fn wrong_options_for_the_witness_are_explained() {
    let of_url = if cfg!(feature = "witness") { "expected s3://BUCKET/NAME" } else { "`cargo build`" };
    for (flags, reason) in [
        ("--witness ftp://user:secret@host/pair", of_url),
        ("--witness-delay 2s", "expected it only together with --witness"),
        ("--witness s3://b/n --witness-delay 0s", "expected 1ms to 1h"),
    ] {
        let said = resolve(&format!("--data-dir d {flags}"), "", "").expect_err(flags);
        assert!(said.contains(reason) && !said.contains("secret"), "{said}");
    }
}
