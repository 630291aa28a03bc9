//! Lets tests take messages out of the pool, for links with their own queues and bandwidth.

use amaters_cluster_core::{Input, wire};

use super::{Cluster, DeliveryResult, InFlight};

impl Cluster {
    /// Removes messages from the pool, oldest first.
    pub fn intercept_messages(&mut self, mut is_taken: impl FnMut(&InFlight) -> bool) -> Vec<InFlight> {
        self.pool.extract_if(.., |message| is_taken(message)).collect()
    }

    /// Delivers a message that is no longer in the pool.
    pub fn deliver_message(&mut self, message: InFlight) -> DeliveryResult {
        let (from, to) = (message.envelope.from, message.envelope.to);
        let receive = Input::Receive { sender: from, envelope: wire::encode_envelope(&message.envelope) };
        let taken = !self.cut.contains(&(from, to)) && self.input(to, receive);
        if taken { DeliveryResult::Taken(message) } else { DeliveryResult::Lost(message) }
    }
}
