//! Instances of the component in `tests/guests/keyvalue-probe`.

use std::sync::{Arc, LazyLock};

use ukehi_keyvalue::{Backend, Buckets, WasiKeyValueCtx, WasiKeyValueCtxView, WasiKeyValueView};
use wasmtime::Store;
use wasmtime::component::{Component, Linker, ResourceTable, TypedFunc};

static PROBE: LazyLock<Component> = LazyLock::new(|| crate::engine::compile("keyvalue-probe"));

/// How a host calls its components.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Calls {
    Async,
    Sync,
}

/// What a call returns: words, or the text of the error.
type Answer = Result<Vec<String>, String>;

pub(crate) struct Guest {
    store: Store<State>,
    run: TypedFunc<(String, Vec<String>), (Answer,)>,
    calls: Calls,
}

struct State {
    keyvalue: WasiKeyValueCtx,
    table: ResourceTable,
}

impl WasiKeyValueView for State {
    fn keyvalue(&mut self) -> WasiKeyValueCtxView<'_> {
        WasiKeyValueCtxView { ctx: &mut self.keyvalue, table: &mut self.table }
    }
}

impl Guest {
    /// An instance whose bucket `default` has this prefix.
    pub(crate) fn new(backend: &Arc<dyn Backend>, prefix: &str) -> Self {
        Self::with(backend, Buckets::new().allow("default", prefix), Calls::Async)
    }

    pub(crate) fn with(backend: &Arc<dyn Backend>, buckets: Buckets, calls: Calls) -> Self {
        let state = State { keyvalue: WasiKeyValueCtx::new(Arc::clone(backend), buckets), table: ResourceTable::new() };
        let (mut store, mut linker) = (Store::new(PROBE.engine(), state), Linker::new(PROBE.engine()));
        let instance = match calls {
            Calls::Async => ukehi_keyvalue::add_to_linker_async(&mut linker)
                .and_then(|()| pollster::block_on(linker.instantiate_async(&mut store, &PROBE))),
            Calls::Sync => {
                ukehi_keyvalue::add_to_linker_sync(&mut linker).and_then(|()| linker.instantiate(&mut store, &PROBE))
            }
        };
        let run = instance.expect("all imports are there").get_typed_func(&mut store, "run").expect("it is exported");
        Self { store, run, calls }
    }

    pub(crate) fn call(&mut self, bucket: &str, words: &[impl AsRef<str>]) -> Answer {
        let arguments = (bucket.to_owned(), words.iter().map(|word| word.as_ref().to_owned()).collect());
        let result = match self.calls {
            Calls::Async => pollster::block_on(self.run.call_async(&mut self.store, arguments)),
            Calls::Sync => self.run.call(&mut self.store, arguments),
        };
        result.expect("the component does not trap").0
    }

    /// A call in the bucket `default` that must succeed. Spaces separate the words of the call, and
    /// those of the answer.
    #[track_caller]
    pub(crate) fn ok(&mut self, call: &str) -> String {
        let answer = self.call("default", &call.split(' ').collect::<Vec<_>>());
        answer.unwrap_or_else(|error| panic!("`{call:.60}` has failed: {error}")).join(" ")
    }

    /// Like [`Guest::ok`], for a call that must fail with an error that has this text in it.
    #[track_caller]
    pub(crate) fn fails(&mut self, call: &str, expected: &str) {
        let answer = self.call("default", &call.split(' ').collect::<Vec<_>>());
        let Err(error) = answer else { panic!("`{call:.60}` has succeeded") };
        assert!(error.contains(expected), "`{call:.60}` has failed with: {error}");
    }

    /// The keys of all pages. `list` is the call of one of the drafts.
    pub(crate) fn list(&mut self, list: &str) -> Vec<String> {
        let mut call: Vec<_> = list.split(' ').map(str::to_owned).collect();
        let (words, mut keys) = (call.len(), Vec::new());
        loop {
            let mut page = self.call("default", &call).expect("the bucket can be listed");
            let cursor = page.remove(0);
            keys.extend(page);
            if cursor == "-" {
                return keys;
            }
            call.truncate(words);
            call.push(cursor);
        }
    }

    /// Adds 1 to a number by compare-and-swap, and returns the sum.
    pub(crate) fn add_by_swap(&mut self, key: &str) -> u64 {
        let mut current = self.ok(&format!("cas {key}"));
        loop {
            let next = if current == "-" { 1 } else { current.parse::<u64>().expect("it is a number") + 1 };
            match self.ok(&format!("swap {next}")).strip_prefix("failed ") {
                Some(value) => current = value.to_owned(),
                None => return next,
            }
        }
    }
}
