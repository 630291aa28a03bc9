//! Mutation testing: shows that a test fails if the code has a deliberate bug.

use std::panic::{AssertUnwindSafe, catch_unwind};

use amaters_cluster_core::mutations::{Mutation, with_mutation};

/// Asserts that a test fails if every node that it creates has a mutation, and that its message
/// contains `says`. `test` is an existing test, which passes without the mutation.
///
/// # Panics
/// If the test passes, or fails for another reason.
pub fn assert_detected(mutation: Mutation, says: &str, test: fn()) {
    let Err(failure) = catch_unwind(AssertUnwindSafe(|| with_mutation(mutation, test))) else {
        panic!("the test passes with {mutation:?}")
    };
    let text = failure.downcast_ref::<String>().map(String::as_str).or_else(|| failure.downcast_ref::<&str>().copied());
    let text = text.unwrap_or_default();
    assert!(text.contains(says), "with {mutation:?}, the test should say {says:?}, and says: {text}");
}
