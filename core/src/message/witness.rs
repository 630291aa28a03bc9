//! Messages about the [witness](crate::witness).

use serde::{Deserialize, Serialize};

/// Tells the other voter of a pair whether the sender could go on alone. Requires [feature
/// level](crate::FeatureLevel) 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessNotice {
    /// Whether the sender has written the object, and has found nothing wrong with it since.
    pub can_write: bool,
}
