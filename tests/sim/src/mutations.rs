//! Mutation testing: shows that a test fails if the code has a deliberate bug.

use std::any::Any;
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
    let text = panic_text(failure.as_ref());
    assert!(text.contains(says), "with {mutation:?}, the test should say {says:?}, and says: {text}");
}

/// Returns the message of a panic, or an empty text.
pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let owned = panic.downcast_ref::<String>().map(String::as_str);
    owned.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default()
}
