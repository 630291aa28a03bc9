//! Shares the pool's slots between apps, so that busy apps can't take all.

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use super::scheduler::Queue;
use super::{INSTANCES, Sandbox};
use crate::app::App;
use crate::request::failure::{Failure, Reason};

/// Number of instances that an app may have without a shared slot.
const OWN_SLOTS: usize = 4;

/// Number of slots for all further instances. The rest of the pool is left for the apps' own.
const SHARED_SLOTS: usize = INSTANCES as usize / 4 * 3;

/// The slots of a node.
pub(super) struct Slots {
    all: Semaphore,
    shared: Semaphore,
}

/// An app's share of the node's slots and processors.
pub(crate) struct Share {
    slots: Semaphore,
    pub(super) queue: Queue,
}

/// The right to have one instance of an app.
pub(crate) struct Room<'a> {
    pub(super) sandbox: &'a Sandbox,
    pub(super) app: &'a App,
    _permits: (Option<SemaphorePermit<'a>>, Slot<'a>),
}

type Slot<'a> = [Option<SemaphorePermit<'a>>; 2];

impl Share {
    pub(crate) fn new() -> Self {
        Self { slots: Semaphore::new(OWN_SLOTS), queue: Queue::new() }
    }
}

impl Slots {
    pub(super) fn new() -> Self {
        Self { all: Semaphore::new(INSTANCES as usize), shared: Semaphore::new(SHARED_SLOTS) }
    }

    async fn take<'a>(&'a self, share: &'a Share) -> Slot<'a> {
        let right = tokio::select! {
            biased;
            own = share.slots.acquire() => own,
            shared = self.shared.acquire() => shared,
        };
        [right.ok(), self.all.acquire().await.ok()]
    }
}

impl Sandbox {
    /// Waits until the app and the node have room for another instance.
    pub(crate) async fn room<'a>(&'a self, app: &'a App, deadline: Instant) -> Result<Room<'a>, Failure> {
        let permits = async { (app.instances.acquire().await.ok(), self.slots.take(&app.share).await) };
        let full = |_| Failure::new(Reason::Overloaded, "the app or the node has no room for another instance");
        Ok(Room { sandbox: self, app, _permits: timeout_at(deadline, permits).await.map_err(full)? })
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// Takes slots until the next one would have to wait.
    fn take_all<'a>(slots: &'a Slots, share: &'a Share) -> Vec<Slot<'a>> {
        let take = || match pin!(slots.take(share)).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(slot) => Some(slot),
            Poll::Pending => None,
        };
        std::iter::from_fn(take).collect()
    }

    #[test]
    fn busy_apps_leave_slots_for_others() {
        let (slots, shares) = (Slots::new(), [Share::new(), Share::new(), Share::new()]);
        let taken = shares.each_ref().map(|share| take_all(&slots, share));
        assert_eq!(taken.each_ref().map(Vec::len), [SHARED_SLOTS + OWN_SLOTS, OWN_SLOTS, OWN_SLOTS]);
    }
}
