//! All that the released WIT declares is still there, with the same shape. The build script has read the files.

#[path = "../../build/examples.rs"]
#[allow(dead_code, reason = "the build script uses the rest")]
mod examples;

use std::collections::BTreeMap;

use crate::generated;

/// The shape of each world, interface, function and type, by its name.
type Shapes = BTreeMap<String, String>;

fn read(name: &str) -> Shapes {
    let text = String::from_utf8(generated(name)).expect("it is text");
    let item = |line: &str| line.split_once('\t').map(|(name, shape)| (name.to_owned(), shape.to_owned()));
    text.lines().map(|line| item(line).unwrap_or_else(|| panic!("{name}: {text}"))).collect()
}

/// The released names that are gone, or have another shape.
fn broken<'a>(released: &'a Shapes, present: &Shapes) -> Vec<&'a str> {
    released.iter().filter(|(name, shape)| present.get(*name) != Some(shape)).map(|(name, _)| name.as_str()).collect()
}

fn assert_kept(released: &Shapes, present: &Shapes) {
    let describe = |name: &&str| format!("{name}\n  was {}\n  is {:?}", released[*name], present.get(*name));
    let broken: Vec<String> = broken(released, present).iter().map(describe).collect();
    assert!(!released.is_empty() && broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn the_contract_of_the_component_is_kept() {
    let contract = read("released-contract");
    assert_eq!(contract.values().filter(|shape| *shape == "world").count(), 4);
    assert_kept(&contract, &read("present-contract"));
}

#[test]
fn both_drafts_of_wasi_keyvalue_are_kept() {
    for draft in ["draft", "draft2"] {
        assert_kept(&read(&format!("released-{draft}")), &read(&format!("present-{draft}")));
    }
}

#[test]
fn the_comparison_accepts_additions_and_nothing_else() {
    let before = read("example");
    for (number, (old, new, expected)) in examples::CHANGES.iter().enumerate() {
        assert_eq!(broken(&before, &read(&format!("example-{number}"))), *expected, "{old} became {new}");
    }
}
