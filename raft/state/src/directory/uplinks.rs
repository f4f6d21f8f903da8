//! By which uplinks nodes are reached from other sites, and by which mail leaves for other domains.
//!
//! Not here: which of them carries what (`transport`).

use std::collections::BTreeSet;

use core_types::NodeId;
use core_types::limits::UPLINKS_MAX;

use crate::apply::tx::{Halt, Tx, refuse};
use crate::directory::apply::{no_such, reader};
use crate::keys;
use crate::outcome::{Outcome, Refusal};
use crate::rows::{Exit, ExitsRow, Inlet, InletsRow, NodeUplink, UplinksRow};

/// Octets of an uplink's name.
const NAME_OCTETS_MAX: usize = 32;
/// Octets of a host's name (RFC 1035) with a port.
const ADDRESS_OCTETS_MAX: usize = 253 + 6;

pub(crate) fn set(tx: &mut Tx<'_>, node: NodeId, uplinks: &[NodeUplink]) -> Result<Outcome, Halt> {
    if reader(tx).node(node)?.is_none() {
        return refuse(no_such("node", &node));
    }
    if uplinks.len() > UPLINKS_MAX {
        return refuse(Refusal::Limit("UPLINKS_MAX".to_owned()));
    }
    let mut names = BTreeSet::new();
    for uplink in uplinks {
        if !is_word(&uplink.name, NAME_OCTETS_MAX) || !names.insert(&uplink.name) {
            return refuse(Refusal::BadName(format!(
                "an uplink's name has 1 to {NAME_OCTETS_MAX} octets, no space, and is another one than the node's others have"
            )));
        }
        if let Some(address) = &uplink.address
            && !is_word(address, ADDRESS_OCTETS_MAX)
        {
            return refuse(Refusal::Invalid(format!("the address of uplink {}", uplink.name)));
        }
    }
    if uplinks.is_empty() {
        tx.delete(keys::uplinks(node));
    } else {
        let uplinks = uplinks.to_vec();
        tx.put(keys::uplinks(node), &UplinksRow { node, uplinks })?;
    }
    Ok(Outcome::Done)
}

pub(crate) fn set_exits(tx: &mut Tx<'_>, node: NodeId, exits: &[Exit]) -> Result<Outcome, Halt> {
    if reader(tx).node(node)?.is_none() {
        return refuse(no_such("node", &node));
    }
    if exits.len() > UPLINKS_MAX {
        return refuse(Refusal::Limit("UPLINKS_MAX".to_owned()));
    }
    // Other nodes say the name in EHLO.
    let is_named = |exit: &Exit| is_word(&exit.uplink, NAME_OCTETS_MAX) && is_word(&exit.hostname, ADDRESS_OCTETS_MAX);
    if !exits.iter().all(is_named) {
        return refuse(Refusal::BadName("the name or host name of an uplink".to_owned()));
    }
    if exits.is_empty() {
        tx.delete(keys::exits(node));
    } else {
        let exits = exits.to_vec();
        tx.put(keys::exits(node), &ExitsRow { node, exits })?;
    }
    Ok(Outcome::Done)
}

pub(crate) fn set_inlets(tx: &mut Tx<'_>, node: NodeId, inlets: &[Inlet]) -> Result<Outcome, Halt> {
    if reader(tx).node(node)?.is_none() {
        return refuse(no_such("node", &node));
    }
    if inlets.len() > UPLINKS_MAX {
        return refuse(Refusal::Limit("UPLINKS_MAX".to_owned()));
    }
    if !inlets.iter().all(|inlet| is_word(&inlet.uplink, NAME_OCTETS_MAX)) {
        return refuse(Refusal::BadName("the name of an uplink".to_owned()));
    }
    if inlets.is_empty() {
        tx.delete(keys::inlets(node));
    } else {
        let inlets = inlets.to_vec();
        tx.put(keys::inlets(node), &InletsRow { node, inlets })?;
    }
    Ok(Outcome::Done)
}

fn is_word(text: &str, octets_max: usize) -> bool {
    !text.is_empty() && text.len() <= octets_max && !text.chars().any(|c| c.is_control() || c.is_whitespace())
}
