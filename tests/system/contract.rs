//! The interface of the built component: its imports and exports.

use std::collections::BTreeSet;

use ukehi_harness::process::warm_cache;
use wasmtime::component::Component;
use wasmtime::component::types::ComponentItem;
use wasmtime::{Config, Engine};

/// All functions that cross the sandbox boundary. Adding one extends what a guest can do.
const IMPORTS: [&str; 40] = [
    "amaters:cluster/accelerator@0.2.0 [constructor]cipher",
    "amaters:cluster/accelerator@0.2.0 [constructor]mac",
    "amaters:cluster/accelerator@0.2.0 [method]cipher.open",
    "amaters:cluster/accelerator@0.2.0 [method]cipher.seal",
    "amaters:cluster/accelerator@0.2.0 [method]mac.chain",
    "amaters:cluster/accelerator@0.2.0 available",
    "amaters:cluster/accelerator@0.2.0 cipher",
    "amaters:cluster/accelerator@0.2.0 mac",
    "amaters:cluster/events@0.2.0 diverged",
    "amaters:cluster/events@0.2.0 leader-changed",
    "amaters:cluster/events@0.2.0 peer-failed",
    "amaters:cluster/events@0.2.0 peer-recovered",
    "amaters:cluster/events@0.2.0 state-lost",
    "amaters:cluster/keys@0.2.0 held",
    "amaters:cluster/keys@0.2.0 request",
    "amaters:cluster/log@0.2.0 write",
    "amaters:cluster/network@0.2.0 members",
    "amaters:cluster/network@0.2.0 send",
    "amaters:cluster/network@0.2.0 send-bulk",
    "amaters:cluster/outcomes@0.2.0 answer",
    "amaters:cluster/outcomes@0.2.0 done",
    "amaters:cluster/outcomes@0.2.0 reject",
    "amaters:cluster/outcomes@0.2.0 serve-reads",
    "amaters:cluster/snapshots@0.2.0 discard",
    "amaters:cluster/snapshots@0.2.0 finish",
    "amaters:cluster/snapshots@0.2.0 read",
    "amaters:cluster/snapshots@0.2.0 retain",
    "amaters:cluster/snapshots@0.2.0 write",
    "amaters:cluster/state-machine@0.2.0 apply",
    "amaters:cluster/state-machine@0.2.0 capture",
    "amaters:cluster/state-machine@0.2.0 clear",
    "amaters:cluster/state-machine@0.2.0 next-piece",
    "amaters:cluster/state-machine@0.2.0 release",
    "amaters:cluster/state-machine@0.2.0 restore",
    "amaters:cluster/state-machine@0.2.0 restored",
    "amaters:cluster/state-machine@0.2.0 time-passed",
    "amaters:cluster/storage@0.2.0 submit",
    "wasi:clocks/monotonic-clock@0.2.12 now",
    "wasi:clocks/wall-clock@0.2.12 now",
    "wasi:random/random@0.2.12 get-random-u64",
];

const EXPORTS: [&str; 33] = [
    "amaters:cluster/clock@0.2.0 skew-ms",
    "amaters:cluster/node@0.2.0 change-membership",
    "amaters:cluster/node@0.2.0 configure",
    "amaters:cluster/node@0.2.0 default-config",
    "amaters:cluster/node@0.2.0 disk-space",
    "amaters:cluster/node@0.2.0 keys-loaded",
    "amaters:cluster/node@0.2.0 persisted",
    "amaters:cluster/node@0.2.0 propose",
    "amaters:cluster/node@0.2.0 read",
    "amaters:cluster/node@0.2.0 receive",
    "amaters:cluster/node@0.2.0 recover",
    "amaters:cluster/node@0.2.0 remember",
    "amaters:cluster/node@0.2.0 restore",
    "amaters:cluster/node@0.2.0 rotate-key",
    "amaters:cluster/node@0.2.0 session",
    "amaters:cluster/node@0.2.0 snapshot-failed",
    "amaters:cluster/node@0.2.0 snapshot-read",
    "amaters:cluster/node@0.2.0 snapshot-stored",
    "amaters:cluster/node@0.2.0 snapshot-written",
    "amaters:cluster/node@0.2.0 start",
    "amaters:cluster/node@0.2.0 status",
    "amaters:cluster/node@0.2.0 take-snapshot",
    "amaters:cluster/node@0.2.0 tick",
    "amaters:cluster/node@0.2.0 transfer",
    "amaters:cluster/restored@0.2.0 check",
    "amaters:cluster/states@0.2.0 captured",
    "amaters:cluster/states@0.2.0 identify",
    "amaters:cluster/states@0.2.0 report",
    "amaters:cluster/states@0.2.0 status",
    "amaters:cluster/witness@0.2.0 enable",
    "amaters:cluster/witness@0.2.0 found",
    "amaters:cluster/witness@0.2.0 status",
    "amaters:cluster/witness@0.2.0 take-request",
];

#[test]
fn the_component_imports_and_exports_exactly_what_the_contract_lists() {
    let (imports, exports) = boundary(amaters_cluster::COMPONENT);
    assert_eq!(unlisted(&imports, &IMPORTS), Vec::<String>::new(), "imports that the contract does not list");
    assert_eq!(
        missing(&imports, &IMPORTS),
        Vec::<&str>::new(),
        "imports of the contract that the component has no use for"
    );
    assert_eq!(unlisted(&exports, &EXPORTS), Vec::<String>::new(), "exports that the contract does not list");
    assert_eq!(missing(&exports, &EXPORTS), Vec::<&str>::new(), "exports that a host may rely on");
}

/// Verifies the check itself: an unlisted import must be reported by name.
#[test]
fn an_unlisted_import_is_reported() {
    let (imports, _) = boundary(amaters_cluster::COMPONENT);
    assert_eq!(unlisted(&imports, &IMPORTS[1..]), [IMPORTS[0]]);
}

/// The names of a component's imports and exports; for an interface, those of its functions.
fn boundary(component: &[u8]) -> (BTreeSet<String>, BTreeSet<String>) {
    // With the settings of a node, the compiled component is in the cache.
    warm_cache();
    let engine = crate::engine::cached(Config::new().epoch_interruption(true));
    let component = Component::new(&engine, component).expect("it loads: was it built with UKEHI_SKIP_COMPONENT?");
    let component = component.component_type();
    let imports = component.imports(&engine).flat_map(|(name, import)| names(&engine, name, &import.ty)).collect();
    let exports = component.exports(&engine).flat_map(|(name, export)| names(&engine, name, &export.ty)).collect();
    (imports, exports)
}

fn names(engine: &Engine, name: &str, item: &ComponentItem) -> Vec<String> {
    // Types only describe data, and give a component no abilities.
    let matters = |item: &ComponentItem| !matches!(item, ComponentItem::Type(_));
    match item {
        ComponentItem::ComponentInstance(interface) => {
            let items = interface.exports(engine).filter(|(_, item)| matters(&item.ty));
            items.map(|(item, _)| format!("{name} {item}")).collect()
        }
        item if matters(item) => vec![name.to_owned()],
        _ => Vec::new(),
    }
}

fn unlisted(found: &BTreeSet<String>, listed: &[&str]) -> Vec<String> {
    found.iter().filter(|name| !listed.contains(&name.as_str())).cloned().collect()
}

fn missing<'a>(found: &BTreeSet<String>, listed: &[&'a str]) -> Vec<&'a str> {
    listed.iter().filter(|name| !found.contains(**name)).copied().collect()
}
