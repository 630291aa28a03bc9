//! The crate `ukehi-keyvalue`, in a wasmtime host of the program's own.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use amaters_cluster::RaftError;
use amaters_cluster::kv::Failure;
use pollster::block_on;
use ukehi_keyvalue::{
    Backend, Buckets, Error, KeyPage, NodeBackend, Result, Scan, Swap, WasiKeyValueCtx, WasiKeyValueCtxView,
    WasiKeyValueView, add_to_linker_async, add_to_linker_sync, async_trait, cursor, limits,
};
use wasmtime::component::{Component, Linker, ResourceTable};
use wasmtime::{Engine, Store};

use crate::{builder, generated, start};

struct State {
    keyvalue: WasiKeyValueCtx,
    table: ResourceTable,
}

impl WasiKeyValueView for State {
    fn keyvalue(&mut self) -> WasiKeyValueCtxView<'_> {
        WasiKeyValueCtxView { ctx: &mut self.keyvalue, table: &mut self.table }
    }
}

fn store(engine: &Engine, backend: Arc<dyn Backend>, buckets: Buckets) -> Store<State> {
    Store::new(engine, State { keyvalue: WasiKeyValueCtx::new(backend, buckets), table: ResourceTable::new() })
}

/// A backend of the program's own.
#[derive(Default)]
struct InMemory(Mutex<BTreeMap<String, Vec<u8>>>);

impl InMemory {
    fn map(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        self.0.lock().expect("no panic")
    }
}

#[async_trait]
impl Backend for InMemory {
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        Ok(self.map().get(key).cloned())
    }

    async fn set(&self, key: &str, value: Vec<u8>) -> Result<()> {
        self.set_many(vec![(key.to_owned(), value)]).await
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.delete_many(&[key.to_owned()]).await
    }

    async fn exists(&self, key: &str) -> Result<bool> {
        Ok(self.map().contains_key(key))
    }

    async fn list_keys(&self, prefix: &str, _cursor: Option<&str>) -> Result<KeyPage> {
        Ok(KeyPage { keys: self.map().keys().filter(|key| key.starts_with(prefix)).cloned().collect(), cursor: None })
    }

    async fn increment(&self, key: &str, delta: i64) -> Result<i64> {
        let mut map = self.map();
        let old = map.get(key).map_or(Some(0), |value| amaters_cluster::kv::parse_i64(value));
        let sum = old.ok_or(Failure::NotAnInteger)? + delta;
        map.insert(key.to_owned(), sum.to_string().into());
        Ok(sum)
    }

    async fn compare_and_swap(&self, key: &str, expected: Option<&[u8]>, value: Vec<u8>) -> Result<Swap> {
        let mut map = self.map();
        let swap = Swap::of(expected, map.get(key).map(Vec::as_slice));
        if swap == Swap::Done {
            map.insert(key.to_owned(), value);
        }
        Ok(swap)
    }

    async fn get_many(&self, keys: &[String]) -> Result<Vec<Option<Vec<u8>>>> {
        Ok(keys.iter().map(|key| self.map().get(key).cloned()).collect())
    }

    async fn set_many(&self, entries: Vec<(String, Vec<u8>)>) -> Result<()> {
        self.map().extend(entries);
        Ok(())
    }

    async fn delete_many(&self, keys: &[String]) -> Result<()> {
        self.map().retain(|key, _| !keys.contains(key));
        Ok(())
    }
}

/// Tries each operation of a backend. It leaves `shop:count` at 42.
pub(crate) async fn exercise(backend: &dyn Backend) -> Result<()> {
    let value = |text: &str| Some(text.as_bytes().to_vec());
    backend.set("shop:a", "one".into()).await?;
    assert_eq!((backend.get("shop:a").await?, backend.get("shop:b").await?), (value("one"), None));
    assert!(backend.exists("shop:a").await? && !backend.exists("shop:b").await?);
    assert_eq!((backend.increment("shop:count", 43).await?, backend.increment("shop:count", -1).await?), (43, 42));
    assert!(matches!(backend.increment("shop:a", 1).await, Err(Error::Other(_))));
    assert_eq!(backend.compare_and_swap("shop:a", Some(b"one"), "two".into()).await?, Swap::Done);
    assert_eq!(backend.compare_and_swap("shop:a", None, "three".into()).await?, Swap::Failed { current: value("two") });
    backend.set_many(vec![("shop:b".into(), "b".into()), ("other:c".into(), "c".into())]).await?;
    let keys = ["shop:b", "shop:none", "other:c"].map(String::from);
    assert_eq!(backend.get_many(&keys).await?, [value("b"), None, value("c")]);
    let mut page = backend.list_keys("shop:", None).await?;
    let mut listed = page.keys;
    while let Some(cursor) = page.cursor {
        page = backend.list_keys("shop:", Some(&cursor)).await?;
        listed.extend(page.keys);
    }
    listed.sort();
    assert_eq!(listed, ["shop:a", "shop:b", "shop:count"]);
    backend.delete("shop:a").await?;
    backend.delete_many(&keys).await?;
    assert!(!backend.exists("shop:a").await? && !backend.exists("other:c").await?);
    Ok(())
}

#[test]
fn a_node_of_the_program_is_a_backend() -> Result<()> {
    block_on(exercise(&InMemory::default()))?;
    let node = start(builder());
    let backend = NodeBackend::new(node.handle());
    block_on(exercise(&backend))?;
    assert_eq!(block_on(backend.clone().local_reads().get("shop:count"))?, Some("42".into()));
    assert_eq!(node.query("GET shop:count").expect("an answer"), "42");

    let page = |cursor: Option<&str>| {
        let scan = Scan::new("shop:", cursor)?;
        scan.page(&node.query(scan.query()).expect("an answer"))
    };
    assert_eq!(page(None)?.keys, ["shop:count"]);
    let after = cursor::encode("shop:", b"shop:count");
    assert_eq!(cursor::decode("shop:", &after)?, b"shop:count");
    assert!(page(Some(&after))?.keys.is_empty() && page(Some("no cursor")).is_err());
    assert_eq!(cursor::decode("shop:", "kY291bnQ")?, b"shop:count", "a cursor stays valid");
    Ok(())
}

#[test]
fn a_component_reaches_its_buckets() -> wasmtime::Result<()> {
    let engine = Engine::default();
    let component = Component::new(&engine, generated("visitor.wasm"))?;
    let backend = Arc::new(InMemory::default());

    let mut linker = Linker::<State>::new(&engine);
    add_to_linker_sync(&mut linker)?;
    let visit = |buckets: Buckets| -> wasmtime::Result<_> {
        let mut store = store(&engine, backend.clone(), buckets);
        let visit = linker.instantiate(&mut store, &component)?.get_typed_func::<(), (i64,)>(&mut store, "visit")?;
        let (sum,) = visit.call(&mut store, ())?;
        assert_eq!(store.data().keyvalue.handle_bytes(), 0);
        Ok((sum, store.data().keyvalue.last_error().map(str::to_owned)))
    };
    let buckets = Buckets::new().allow("default", "shop:");
    assert_eq!(visit(buckets.clone())?, (1, None));
    assert_eq!(visit(Buckets::new().allow_reading("default", "shop:"))?, (-1, Some(Error::AccessDenied.to_string())));
    assert_eq!(visit(Buckets::default())?, (-1, Some(Error::NoSuchStore.to_string())));

    let mut linker = Linker::<State>::new(&engine);
    add_to_linker_async(&mut linker)?;
    let mut store = store(&engine, backend.clone(), buckets);
    let instance = block_on(linker.instantiate_async(&mut store, &component))?;
    let visit = instance.get_typed_func::<(), (i64,)>(&mut store, "visit")?;
    assert_eq!(block_on(visit.call_async(&mut store, ()))?, (2,));
    assert_eq!(block_on(backend.get("shop:visits"))?, Some("2".into()));
    Ok(())
}

#[test]
fn errors_say_whether_a_write_may_be_applied() {
    let is_uncertain = |error: Error| matches!(error, Error::Other(text) if text.starts_with(Error::UNCERTAIN));
    assert_eq!(Error::UNCERTAIN, "UNCERTAIN");
    assert!(is_uncertain(Error::uncertain("no answer")));
    assert!(!is_uncertain(Error::of_write(&RaftError::TooLarge)));
    assert!(!is_uncertain(Error::of_read(&RaftError::ShuttingDown)) && !is_uncertain(Failure::Overflow.into()));
}

#[test]
fn no_limit_is_lower() {
    assert!(limits::MAX_KEY_BYTES >= 64 << 10 && limits::MAX_VALUE_BYTES >= 1 << 20);
    assert!(limits::MAX_ANSWER_BYTES >= 16 << 20);
    assert!(limits::MAX_BATCH_KEYS >= 1024 && limits::MAX_BATCH_BYTES >= 2_000_000);
    assert!(limits::MAX_HANDLES >= 16_384 && limits::MAX_HANDLE_BYTES >= 16 << 20);
}
