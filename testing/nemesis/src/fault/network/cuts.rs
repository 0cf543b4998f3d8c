//! Faults that drop everything on some links.

use super::hosts::{Hosts, draw_node, draw_peer};
use super::packets::drop_packets;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::{ActiveFault, Hit};
use crate::network::filter::DropRule;

pub(super) fn partition(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let hosts = Hosts::around(deployment, hit)?;
    let rules = DropRule::between(&hosts.victim, &hosts.peers);
    let is_rejecting = hit.options.take("reject", false)?;
    drop_packets(&if is_rejecting { DropRule::rejecting(rules) } else { rules })
}

pub(super) fn only_peers(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let hosts = Hosts::around(deployment, hit)?;
    drop_packets(&DropRule::between(&hosts.victim, &hosts.clients))
}

pub(super) fn isolate(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let hosts = Hosts::around(deployment, hit)?;
    drop_packets(&DropRule::between(&hosts.victim, &hosts.others()))
}

/// If the victim is the active controller, a broker loses it.
pub(super) fn no_controller(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let leader = hit.controller.filter(|leader| *leader != hit.victim);
    let other = draw_node(deployment, hit, |it| leader.map_or(it.is_broker, |id| it.id == id))?;
    drop_packets(&DropRule::between(&Hosts::around(deployment, hit)?.victim, &[other]))
}

pub(super) fn oneway(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let Hosts { victim, peers, .. } = Hosts::around(deployment, hit)?;
    let (direction, rules) = match hit.random.one_in(2) {
        true => ("inbound", DropRule::one_way(&peers, &victim)),
        false => ("outbound", DropRule::one_way(&victim, &peers)),
    };
    hit.detail = direction.into();
    drop_packets(&rules)
}

pub(super) fn bridge(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let peers = Hosts::around(deployment, hit)?.peers;
    // Taking every second node gives each half both roles.
    let half = |first| peers.iter().skip(first).step_by(2).cloned().collect::<Vec<_>>();
    drop_packets(&DropRule::between(&half(0), &half(1)))
}

pub(super) fn link(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let peer = draw_peer(deployment, hit)?;
    drop_packets(&DropRule::between(&Hosts::around(deployment, hit)?.victim, &[peer]))
}

pub(super) fn link_oneway(deployment: &mut Deployment, hit: &mut Hit) -> RunResult<ActiveFault> {
    let peer = draw_peer(deployment, hit)?;
    drop_packets(&DropRule::one_way(&Hosts::around(deployment, hit)?.victim, &[peer]))
}
