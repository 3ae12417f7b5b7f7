//! Names the rule that allows a traced connection, or says which one is missing. There is no step without a policy.

use std::net::IpAddr;

use proto::model::{Network, Party, Policy, PolicyRule, Port, PortRange, Protocol, Selector, Task};
use proto::network::TraceStep;

use super::checks::StepBuilder;
use super::trace::Trace;
use crate::error::enumerate;
use crate::features::network::remedy;

/// The policy that decides about a connection.
struct Decider<'a> {
    policy: &'a Policy,
    service: &'a str,
    stack: Option<&'a str>,
    setting: &'static str,
}

impl Trace<'_> {
    pub(super) fn inbound_policy(&self, network: &Network, backend: &Task) -> Option<TraceStep> {
        let service = self.view.service(&backend.service).filter(|_| backend.id != self.source.id)?;
        let default = network.spec.default_policy().policy();
        let policy = Some(&service.spec.inbound).filter(|own| own.is_set()).or(default.as_ref())?;
        let attachments =
            self.source.attachments.iter().filter(|attachment| attachment.network == network.id);
        let addresses =
            Vec::from_iter(attachments.flat_map(|attachment| &attachment.addresses).map(|net| net.addr()));
        let names = &self.source.service_annotations;
        let party =
            Party { service: &names.name, stack: names.stack().unwrap_or_default(), addresses: &addresses };
        let mut step = self.decide(
            &Decider { policy, service: service.name(), stack: service.member_of(), setting: "allow-from" },
            party,
            Selector::Service(names.name.clone()),
        );
        if !service.spec.inbound.is_set() {
            step.saw("", format!("that is the default of network {}", network.name()));
        }
        Some(step.done())
    }

    pub(super) fn egress_policy(&self, address: IpAddr) -> Option<TraceStep> {
        let policy = Some(&self.source.spec.egress).filter(|policy| policy.is_set())?;
        let stack = self.view.service(&self.source.service).and_then(|service| service.member_of());
        let decider = Decider {
            policy,
            service: &self.source.service_annotations.name,
            stack,
            setting: "allow-egress",
        };
        Some(
            self.decide(
                &decider,
                Party { addresses: &[address], ..Party::default() },
                Selector::Subnet(address.into()),
            )
            .done(),
        )
    }

    /// `peer` names the party in the rule that is suggested.
    fn decide(
        &self,
        Decider { policy, service, stack, setting }: &Decider<'_>,
        party: Party<'_>,
        peer: Selector,
    ) -> StepBuilder {
        let (mut step, protocol, port) = (StepBuilder::new("policy"), Protocol::Tcp, self.host_and_port.port);
        if let Some(rule) = policy.allowing(party, port.map(|number| Port { protocol, number })) {
            step.saw("", format!("allowed by --{setting} {rule} of {service}"));
            return step;
        }
        step.saw("", format!("{service} has --{setting} {}", enumerate(&Vec::from_iter(policy.words()))));
        let missing =
            PolicyRule { peer, ports: port.map(|port| PortRange { protocol, first: port, last: port }) };
        if policy.is_audit {
            step.saw("", format!("{missing} passes only because of the audit mode"));
        } else {
            step.wrong(
                format!("no rule of {service} allows {missing}"),
                remedy::missing_rule(service, *stack, setting, &missing),
            );
        }
        step
    }
}
