//! `linux/capabilities`: takes capabilities from root, or grants them to other users.

use std::io;

use caps::{CapSet, Capability, errors::CapsError};
use mesos_protocol::container::LinuxInfo;
use serde::{Deserialize, Serialize};

use super::{Isolator, NewContainer, refuse};
use crate::{
    flags::ContainerFlags,
    plan::{Kind, Plan},
};

/// A bit mask.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CapabilitySet(u64);

impl CapabilitySet {
    pub(super) const ALL: CapabilitySet = CapabilitySet(u64::MAX);

    pub(crate) fn parse(json: &str) -> io::Result<CapabilitySet> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Info {
            #[serde(default)]
            capabilities: Vec<String>,
        }
        CapabilitySet::of(&serde_json::from_str::<Info>(json)?.capabilities)
    }

    fn of(names: &[String]) -> io::Result<CapabilitySet> {
        names.iter().try_fold(CapabilitySet(0), |set, name| match caps::to_canonical(name).parse::<Capability>() {
            Ok(capability) => Ok(CapabilitySet(set.0 | capability.bitmask())),
            Err(_) => refuse(format!("unknown capability {name:?}; use a name such as NET_RAW")),
        })
    }

    pub(super) fn contains(self, capability: Capability) -> bool {
        self.0 & capability.bitmask() != 0
    }

    fn members(self) -> impl Iterator<Item = Capability> {
        caps::all().into_iter().filter(move |capability| self.contains(*capability))
    }

    fn require_within(self, bound: CapabilitySet, name: &str) -> io::Result<()> {
        let excess = CapabilitySet(self.0 & !bound.0).members().min_by_key(Capability::index);
        excess.map_or(Ok(()), |capability| refuse(format!("the capability {capability} is not in {name}")))
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Capabilities {
    pub(super) effective: CapabilitySet,
    pub(super) bounding: CapabilitySet,
}

impl Capabilities {
    /// To be called before the user changes.
    pub(crate) fn restrict(self) -> Result<(), CapsError> {
        let mut excess = caps::read(None, CapSet::Bounding)?.into_iter().filter(|held| !self.bounding.contains(*held));
        excess.try_for_each(|capability| caps::drop(None, CapSet::Bounding, capability))?;
        caps::securebits::set_keepcaps(true)
    }

    /// To be called after the user has changed. Ambient capabilities survive exec.
    pub(crate) fn grant(self) -> Result<(), CapsError> {
        let granted = self.effective.members().collect();
        for set in [CapSet::Inheritable, CapSet::Effective, CapSet::Permitted] {
            caps::set(None, set, &granted)?;
        }
        self.effective.members().try_for_each(|capability| caps::raise(None, CapSet::Ambient, capability))
    }
}

pub(crate) fn are_requested(linux: &LinuxInfo) -> bool {
    linux.capabilities.is_some() || linux.effective_capabilities.is_some() || linux.bounding_capabilities.is_some()
}

pub(super) struct CapabilityIsolator;

impl Isolator for CapabilityIsolator {
    fn check(&self, flags: &ContainerFlags) -> io::Result<()> {
        let bound = flags.bounding_capabilities.unwrap_or(CapabilitySet::ALL);
        flags.effective_capabilities.unwrap_or_default().require_within(bound, "--bounding_capabilities")
    }

    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        let effective =
            new.linux().and_then(|linux| linux.effective_capabilities.as_deref().or(linux.capabilities.as_deref()));
        let effective = effective.map(CapabilitySet::of).transpose()?.or(new.flags.effective_capabilities);
        let bounding = new.linux().and_then(|linux| linux.bounding_capabilities.as_deref());
        let bounding = bounding.map(CapabilitySet::of).transpose()?.or(new.flags.bounding_capabilities);
        let Some(bounding) = bounding.or(effective) else { return Ok(()) };
        let allowed = new.flags.bounding_capabilities.unwrap_or(CapabilitySet::ALL);
        bounding.require_within(allowed, "the agent's --bounding_capabilities")?;
        let effective = effective.unwrap_or(if plan.layout.is_unprivileged() { CapabilitySet(0) } else { bounding });
        effective.require_within(bounding, "the container's bounding capabilities")?;
        plan.capabilities = Some(Capabilities { effective, bounding });
        Ok(())
    }
}

/// What containerd and Docker leave to root.
const RUNTIME_DEFAULT: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID \
                               SETPCAP SETUID SYS_CHROOT";

/// Narrows the capabilities of a pod's container and of its sessions. Other users than root get none, as under a kubelet.
pub(super) struct PodCapabilities;

impl Isolator for PodCapabilities {
    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        let container = new.parent.filter(|_| plan.layout.kind == Kind::Session).unwrap_or(&plan.layout);
        let Some(changes) = container.pod.as_ref().map(|pod| &pod.capabilities) else { return Ok(()) };
        let held = caps::read(None, CapSet::Permitted).map_err(io::Error::other)?;
        let held = held.iter().fold(0, |set, capability| set | capability.bitmask());
        let allowed = plan.capabilities.map_or(held, |planned| planned.bounding.0 & held);

        let is_all = |name: &String| name.eq_ignore_ascii_case("ALL");
        let named =
            |names: &[String]| CapabilitySet::of(&Vec::from_iter(names.iter().filter(|name| !is_all(name)).cloned()));
        let base = if changes.drop.iter().any(is_all) {
            CapabilitySet(0)
        } else if changes.add.iter().any(is_all) {
            CapabilitySet::ALL
        } else {
            CapabilitySet::of(&Vec::from_iter(RUNTIME_DEFAULT.split(' ').map(String::from)))?
        };
        let added = named(&changes.add)?;
        added.require_within(CapabilitySet(allowed), "those that the agent may grant")?;
        let bounding = CapabilitySet((base.0 | added.0) & allowed & !named(&changes.drop)?.0);
        let effective = if plan.layout.is_unprivileged() { CapabilitySet(0) } else { bounding };
        plan.capabilities = Some(Capabilities { effective, bounding });
        Ok(())
    }
}
