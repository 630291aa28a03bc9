//! Limits on the memory of an instance, and of all requests of an app.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytesize::ByteSize;
use wasmtime::ResourceLimiter;

use super::TABLE_ELEMENTS;
use crate::request::failure::{Failure, Reason};

/// The memory that the requests of an app share.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    limit: u64,
    used: AtomicU64,
    /// The message of a request that does not fit.
    refusal: String,
}

/// A part of a budget, until it is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<MemoryBudget>,
    bytes: u64,
}

impl MemoryBudget {
    pub(crate) fn total(limit: u64) -> Arc<Self> {
        let refusal = format!("the app's requests need more than its total-memory of {}", ByteSize(limit));
        Arc::new(Self { limit, used: AtomicU64::new(0), refusal })
    }

    pub(crate) fn for_bodies(total: u64) -> Arc<Self> {
        let refusal = format!("the app's bodies need more than half of its total-memory of {}", ByteSize(total));
        Arc::new(Self { limit: total / 2, used: AtomicU64::new(0), refusal })
    }

    /// An empty reservation.
    pub(crate) fn reserve(self: &Arc<Self>) -> Reservation {
        Reservation { budget: self.clone(), bytes: 0 }
    }
}

impl Reservation {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn grow(&mut self, bytes: u64) -> Result<(), Failure> {
        if bytes == 0 {
            return Ok(());
        }
        let MemoryBudget { limit, used, refusal } = &*self.budget;
        let add = |used: u64| used.checked_add(bytes).filter(|sum| sum <= limit);
        if used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
            return Err(Failure::new(Reason::Overloaded, refusal));
        }
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Ends an instance whose memories and tables exceed a limit. Most languages would trap anyway if an
/// allocation failed, but without the reason.
pub(super) struct Limiter {
    pub(super) limit: u64,
    pub(super) reservation: Reservation,
}

impl Limiter {
    fn grow(&mut self, more: u64) -> wasmtime::Result<bool> {
        if self.reservation.bytes().saturating_add(more) > self.limit {
            let message = format!("the app needs more than its memory of {}", ByteSize(self.limit));
            return Err(Failure::new(Reason::Memory, message).into());
        }
        self.reservation.grow(more)?;
        Ok(true)
    }
}

impl ResourceLimiter for Limiter {
    fn memory_growing(&mut self, current: usize, desired: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        self.grow(desired.saturating_sub(current) as u64)
    }

    fn table_growing(&mut self, current: usize, desired: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        Ok(desired <= TABLE_ELEMENTS && self.grow((desired.saturating_sub(current) * size_of::<usize>()) as u64)?)
    }
}
