//! A component through which tests call each function of `wasi:keyvalue`.

wit_bindgen::generate!({
    path: ["../../../keyvalue/wit/draft2", "../../../keyvalue/wit/draft", "probe.wit"],
    world: "ukehi:probe/probe",
    generate_all,
});

use std::cell::RefCell;

use wasi::keyvalue0_2_0_draft as draft;
use wasi::keyvalue0_2_0_draft2::atomics::{self, Cas, CasError};
use wasi::keyvalue0_2_0_draft2::{batch, store};

thread_local! {
    /// Handles that outlive their call.
    static SWAPS: RefCell<Vec<Cas>> = const { RefCell::new(Vec::new()) };
}

struct Probe;
export!(Probe);

impl Guest for Probe {
    fn run(bucket: String, words: Vec<String>) -> Result<Vec<String>, String> {
        match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["draft", words @ ..] => run_draft(&bucket, words).map_err(|error| match error {
                draft::store::Error::NoSuchStore => "no-such-store".to_owned(),
                draft::store::Error::AccessDenied => "access-denied".to_owned(),
                draft::store::Error::Other(text) => text,
            }),
            words => run_draft2(&bucket, words).map_err(|error| match error {
                store::Error::NoSuchStore => "no-such-store".to_owned(),
                store::Error::AccessDenied => "access-denied".to_owned(),
                store::Error::Other(text) => text,
            }),
        }
    }
}

fn run_draft2(name: &str, words: &[&str]) -> Result<Vec<String>, store::Error> {
    let bucket = store::open(name)?;
    Ok(match words {
        ["get", key] => vec![text(bucket.get(key)?)],
        ["set", key, value] => bucket.set(key, value.as_bytes()).map(nothing)?,
        ["delete", key] => bucket.delete(key).map(nothing)?,
        ["exists", key] => vec![bucket.exists(key)?.to_string()],
        ["list", cursor @ ..] => {
            let page = bucket.list_keys(cursor.first().copied())?;
            listing(page.cursor, page.keys)
        }
        ["increment", key, delta] => vec![atomics::increment(&bucket, key, number(delta))?.to_string()],
        ["cas", key] => vec![keep(Cas::new(&bucket, key)?)?],
        ["swap", value] => match atomics::swap(SWAPS.with_borrow_mut(Vec::pop).expect("a handle"), value.as_bytes()) {
            Ok(()) => vec!["done".to_owned()],
            Err(CasError::CasFailed(cas)) => vec!["failed".to_owned(), keep(cas)?],
            Err(CasError::StoreError(error)) => return Err(error),
        },
        ["drop-swaps"] => {
            SWAPS.take();
            Vec::new()
        }
        ["open", count] => {
            let buckets = (0..number(count)).map(|_: u32| store::open(name)).collect::<Result<Vec<_>, _>>()?;
            vec![buckets.len().to_string()]
        }
        ["get-many", keys @ ..] => {
            batch::get_many(&bucket, &owned(keys))?.into_iter().flat_map(|(key, value)| [key, text(value)]).collect()
        }
        ["set-many", words @ ..] => batch::set_many(&bucket, &entries(words)).map(nothing)?,
        ["delete-many", keys @ ..] => batch::delete_many(&bucket, &owned(keys)).map(nothing)?,
        _ => panic!("unknown call: {words:?}"),
    })
}

fn run_draft(name: &str, words: &[&str]) -> Result<Vec<String>, draft::store::Error> {
    let bucket = draft::store::open(name)?;
    Ok(match words {
        ["get", key] => vec![text(bucket.get(key)?)],
        ["set", key, value] => bucket.set(key, value.as_bytes()).map(nothing)?,
        ["delete", key] => bucket.delete(key).map(nothing)?,
        ["exists", key] => vec![bucket.exists(key)?.to_string()],
        ["list", cursor @ ..] => {
            let page = bucket.list_keys(cursor.first().map(|cursor| number(cursor)))?;
            listing(page.cursor.map(|cursor| cursor.to_string()), page.keys)
        }
        ["increment", key, delta] => vec![draft::atomics::increment(&bucket, key, number(delta))?.to_string()],
        ["get-many", keys @ ..] => {
            let entries = draft::batch::get_many(&bucket, &owned(keys))?.into_iter();
            entries.flat_map(|it| it.map_or(vec![text(None)], |(key, value)| vec![key, text(Some(value))])).collect()
        }
        ["set-many", words @ ..] => draft::batch::set_many(&bucket, &entries(words)).map(nothing)?,
        ["delete-many", keys @ ..] => draft::batch::delete_many(&bucket, &owned(keys)).map(nothing)?,
        _ => panic!("unknown call: {words:?}"),
    })
}

/// Keeps a handle for a later `swap`. Returns its value.
fn keep(cas: Cas) -> Result<String, store::Error> {
    let current = cas.current()?;
    SWAPS.with_borrow_mut(|swaps| swaps.push(cas));
    Ok(text(current))
}

/// The cursor, followed by the keys.
fn listing(cursor: Option<String>, keys: Vec<String>) -> Vec<String> {
    [text(cursor.map(String::into_bytes))].into_iter().chain(keys).collect()
}

fn text(value: Option<Vec<u8>>) -> String {
    value.map_or("-".to_owned(), |value| String::from_utf8(value).expect("tests write text"))
}

fn nothing((): ()) -> Vec<String> {
    Vec::new()
}

fn number<T: std::str::FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("{word} is no number"))
}

fn owned(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn entries(words: &[&str]) -> Vec<(String, Vec<u8>)> {
    words.chunks(2).map(|entry| (entry[0].to_owned(), entry[1].as_bytes().to_vec())).collect()
}
