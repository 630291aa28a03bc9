//! Second processes with a member's identity, and nodes of other clusters.

use amaters_cluster_core::{ClusterId, LogIndex, MemberRole, MemberStatus};

use super::*;
use crate::node::Network;

#[tokio::test]
async fn a_second_process_is_refused_while_the_member_answers() {
    for has_own_address in [true, false] {
        let (nodes, addresses) = cluster(2, &patient()).await;
        let (mut listeners, own) = listeners(1).await;
        let mut flags = addresses.clone();
        if has_own_address {
            flags.insert(NodeId(2), own[&NodeId(1)].clone());
        }
        let copy = TestNode::start(2, listeners.remove(0), &flags, patient());
        eventually("both sides say so, twice", || {
            copy.sender().send_bulk(NodeId(1), b"copy".to_vec());
            nodes[0].closes("in", "second_process") > 1 && copy.closes("out", "refused_second_process") > 1
        })
        .await;
        nodes[1].sender().send(NodeId(1), b"member".to_vec());
        eventually("only the member is heard", || nodes[0].inbox.of(2) == [b"member"]).await;
        assert_eq!(nodes[1].metric("closes_total", &[]), 0, "the member has noticed nothing");
        assert_eq!(nodes[0].sender().shared.peers.addresses_of(NodeId(2)), [addresses[&NodeId(2)].clone()]);
    }
}

#[tokio::test]
async fn only_a_node_that_has_begun_alone_hears_another_cluster() {
    for (version, is_heard) in [(1, true), (2, false)] {
        let (mut listeners, addresses) = listeners(2).await;
        let member = |id: &NodeId| MemberStatus { id: *id, address: addresses[id].clone(), role: MemberRole::Voter };
        let sole = TestNode::start(1, listeners.remove(0), &BTreeMap::new(), patient());
        Network::set_members(&sole.sender(), LogIndex(version), ClusterId([1; 16]), &[member(&NodeId(1))]);
        let caller = TestNode::start(2, listeners.remove(0), &BTreeMap::new(), patient());
        let members: Vec<_> = addresses.keys().map(member).collect();
        Network::set_members(&caller.sender(), LogIndex(9), ClusterId([2; 16]), &members);
        eventually("the call is answered", || {
            caller.sender().send(NodeId(1), b"call".to_vec());
            !sole.inbox.of(2).is_empty() || caller.closes("out", "refused_wrong_cluster") > 0
        })
        .await;
        assert_eq!(!sole.inbox.of(2).is_empty(), is_heard, "in version {version}");
        assert_eq!(sole.sender().shared.peers.addresses_of(NodeId(2)), [""; 0], "the caller is no peer");
    }
}
