//! The encoding of what a node stores after it has acted alone. It encloses the hard state.

use serde::{Deserialize, Serialize};

use super::encoding::{WireError, decode, encode};
use crate::types::{ClusterId, EntryId, NodeId};

/// The version of a hard state that is enclosed like this. Requires feature level 4.
const ACTED_ALONE_VERSION: u8 = 7;

/// What a node has committed without the other voter of its pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActedAlone {
    /// The cluster in which it did so.
    pub(crate) cluster: ClusterId,
    /// The last such entry.
    pub(crate) committed: EntryId,
    /// A leader whose log lacks that entry, or `NONE`.
    pub(crate) contradicted_by: NodeId,
}

impl ActedAlone {
    /// Encloses the bytes of a hard state, if there is a record.
    pub(crate) fn enclose(record: Option<Self>, hard_state: Vec<u8>) -> Vec<u8> {
        match record {
            Some(record) => encode(ACTED_ALONE_VERSION, &(record, hard_state)),
            None => hard_state,
        }
    }

    /// The reverse of [`Self::enclose`].
    pub(crate) fn split(bytes: &[u8]) -> Result<(Option<Self>, Vec<u8>), WireError> {
        if bytes.first() != Some(&ACTED_ALONE_VERSION) {
            return Ok((None, bytes.to_vec()));
        }
        decode("hard state", ACTED_ALONE_VERSION, bytes).map(|(record, hard_state)| (Some(record), hard_state))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{LogIndex, Term};

    #[test]
    fn the_bytes_do_not_change() {
        let committed = EntryId { term: Term(6), index: LogIndex(300) };
        let record = Some(ActedAlone { cluster: ClusterId([0xA1; 16]), committed, contradicted_by: NodeId(2) });
        let bytes = [&[7][..], &[0xA1; 16], &[6, 0xAC, 2, 2], &[2, 3, 9]].concat();
        assert_eq!(ActedAlone::enclose(record, vec![3, 9]), bytes);
        assert_eq!(ActedAlone::split(&bytes), Ok((record, vec![3, 9])));
        assert_eq!(ActedAlone::split(&ActedAlone::enclose(None, vec![3, 9])), Ok((None, vec![3, 9])));
    }
}
