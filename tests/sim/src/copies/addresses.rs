//! What operators do with addresses: they move nodes as the documentation says, and start copies of
//! data directories on other machines.

use amaters_cluster_core::{Member, MembershipChange, NodeId};
use fastrand::Rng;

use super::network::Site;
use super::sites::Sites;
use super::{CheckResult, SECOND, draw_time, ensure};

/// The command line of a clone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CloneFlags {
    /// It names the addresses of the clones.
    Own,
    /// It names the clone's own address, and those of the other original nodes.
    OwnAddress,
    /// It is that of the original.
    Unchanged,
}

/// Moves and restarts nodes. The cluster works again after each step.
pub(super) fn run_moves(rng: &mut Rng) -> CheckResult {
    let mut sites = Sites::new(rng)?;
    for _ in 0..4 {
        let mut ids = sites.ids.clone();
        rng.shuffle(&mut ids);
        match rng.u8(..7) {
            0 | 1 => ids[..rng.usize(1..=ids.len())].iter().try_for_each(|id| move_nodes(&mut sites, &[*id], rng))?,
            2 => move_nodes(&mut sites, &ids, rng)?,
            3 => restart(&mut sites, &ids, rng, |_| {})?,
            4 => sites.add_and_remove_learner()?,
            5 => disturb(&mut sites, rng)?,
            _ => {
                record_addresses(&mut sites)?;
                // Released versions store no table. Their operators were told to keep old flags.
                let is_upgrade = rng.bool();
                restart(&mut sites, &ids, rng, |sites| {
                    sites.network.setups.values_mut().filter(|_| is_upgrade).for_each(|setup| setup.stored = None);
                })?;
            }
        }
    }
    let ids = sites.ids.clone();
    restart(&mut sites, &ids, rng, |_| {})
}

/// Starts clones of one node or of all. The original cluster takes no notice of them, and the clones
/// of a whole cluster work by themselves if they have their own flags.
pub(super) fn run_clones(rng: &mut Rng) -> CheckResult {
    let mut sites = Sites::new(rng)?;
    let flags = [CloneFlags::Own, CloneFlags::Own, CloneFlags::OwnAddress, CloneFlags::Unchanged][rng.usize(..4)];
    let (has_table, is_whole) = (rng.bool(), rng.u8(..3) > 0);
    let mut cloned = sites.ids.clone();
    rng.shuffle(&mut cloned);
    cloned.truncate(if is_whole { cloned.len() } else { 1 });
    cloned.iter().for_each(|id| prepare_clone(&mut sites, *id, flags, has_table));
    let longest_pause = if rng.bool() { 100 } else { 7000 };
    for id in cloned {
        sites.pass(draw_time(rng, 0..longest_pause))?;
        sites.start((Site::Clone, id));
    }
    // A clone that first calls while its original is down can't be told from a node that has moved,
    // nor one with unchanged flags from a node that has restarted.
    let stays_apart = flags == CloneFlags::Own && has_table;
    sites.pass(if stays_apart { SECOND } else { 7 * SECOND })?;
    if flags != CloneFlags::Unchanged {
        (0..2).try_for_each(|_| disturb(&mut sites, rng))?;
    }
    sites.check_original()?;
    ensure(!stays_apart || !sites.network.has_crossed, || "a clone with its own flags dials the original".to_owned())?;
    if flags == CloneFlags::Own && is_whole { sites.check_liveness(Site::Clone) } else { Ok(()) }
}

fn prepare_clone(sites: &mut Sites, id: NodeId, flags: CloneFlags, has_table: bool) {
    sites.clone_node(id);
    let setup = sites.setup((Site::Clone, id));
    setup.stored.take_if(|_| !has_table);
    for (node, address) in &mut setup.flags {
        if flags == CloneFlags::Own || flags == CloneFlags::OwnAddress && *node == id {
            *address = format!("clone-{node}");
        }
    }
}

/// Gives nodes other addresses, which they may have had before. Only their own flags change.
fn move_nodes(sites: &mut Sites, ids: &[NodeId], rng: &mut Rng) -> CheckResult {
    let addresses: Vec<_> = ids.iter().map(|id| (*id, format!("original-{id}-{}", rng.u8(..8)))).collect();
    restart(sites, ids, rng, |sites| {
        for (id, address) in &addresses {
            let setup = sites.setup((Site::Original, *id));
            setup.address.clone_from(address);
            setup.flags.extend(addresses.iter().cloned());
        }
    })
}

/// Records the present addresses of the voters in the log.
fn record_addresses(sites: &mut Sites) -> CheckResult {
    let member =
        |id: &NodeId| Member { id: *id, address: sites.network.setups[&(Site::Original, *id)].address.clone() };
    let change = MembershipChange::Replace(sites.ids.iter().map(member).collect());
    sites.change(&change)?;
    sites.check_original()
}

/// Restarts one node, or leaves one of its connections half-open.
fn disturb(sites: &mut Sites, rng: &mut Rng) -> CheckResult {
    let mut ids = sites.ids.clone();
    rng.shuffle(&mut ids);
    if rng.bool() {
        restart(sites, &ids[..1], rng, |_| {})?;
    } else {
        sites.network.disconnect((Site::Original, ids[0]), ids[1], false);
        sites.check_original()?;
    }
    sites.pass(2 * SECOND)
}

/// Stops original nodes, changes what they start with, and starts them one after the other.
fn restart(sites: &mut Sites, ids: &[NodeId], rng: &mut Rng, change: impl FnOnce(&mut Sites)) -> CheckResult {
    ids.iter().for_each(|id| sites.stop((Site::Original, *id)));
    change(sites);
    let longest_pause = if rng.bool() { 100 } else { 3000 };
    for id in ids {
        sites.pass(draw_time(rng, 0..longest_pause))?;
        sites.start((Site::Original, *id));
    }
    sites.check_original()
}
