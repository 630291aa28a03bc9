//! The component with the feature level of the previous version, for tests of upgrades.
//!
//! It is an example, so that it has a file of its own. Otherwise each of the two components would
//! replace the other, and be compiled again.

use amaters_cluster_core as _;
