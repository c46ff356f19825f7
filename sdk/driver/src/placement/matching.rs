//! Takes a task's resources and ports out of an offer.

use mesos_protocol::{
    offer::Offer,
    resources::{Amount, Name, Resource, Resources},
    roles::Role,
    values::{Labels, Range, Ranges, Scalar},
};

/// The resources of one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[must_use]
pub struct Needs {
    scalars: Vec<(Name, Scalar)>,
    ports: Vec<u16>,
    roles: Vec<Role>,
    reservation: Labels,
    reserved_last: bool,
    may_borrow: bool,
}

impl Needs {
    /// CPUs, and memory and disk in MiB.
    pub fn new(cpus: f64, mem: f64, disk: f64) -> Needs {
        Needs::default().scalar(Name::CPUS, cpus).scalar(Name::MEM, mem).scalar(Name::DISK, disk)
    }

    /// Adds another scalar, such as [`Name::GPUS`].
    pub fn scalar(mut self, name: Name, amount: f64) -> Needs {
        if amount > 0.0 {
            self.scalars.push((name, Scalar::checked(amount).unwrap_or(Scalar::MAX)));
        }
        self
    }

    /// Adds host ports. 0 stands for any offered port.
    pub fn ports(mut self, ports: impl IntoIterator<Item = u16>) -> Needs {
        self.ports.extend(ports);
        self
    }

    /// Accepts only resources reserved for these roles; `*` stands for unreserved ones. An empty list accepts all.
    pub fn roles(self, roles: impl IntoIterator<Item = Role>) -> Needs {
        Needs { roles: roles.into_iter().collect(), ..self }
    }

    /// Accepts only the reservation with these labels. Otherwise labelled reservations are left to their owners.
    pub fn reservation(self, labels: Labels) -> Needs {
        Needs { reservation: labels, ..self }
    }

    /// Takes unreserved resources first, and then those of any reservation, whatever its labels.
    pub fn reserved_last(self) -> Needs {
        Needs { reserved_last: true, ..self }
    }

    /// Takes a scalar from the revocable resources if the regular ones have too little of it.
    pub fn or_revocable(self) -> Needs {
        Needs { may_borrow: true, ..self }
    }

    /// The amount of one scalar.
    pub fn amount(&self, name: &Name) -> Scalar {
        self.scalars.iter().find(|(known, _)| known == name).map_or(Scalar::ZERO, |(_, amount)| *amount)
    }

    /// The host ports, with 0 for any.
    pub fn host_ports(&self) -> &[u16] {
        &self.ports
    }

    fn accepts(&self, resource: &Resource) -> bool {
        let is_plain = resource.disk().is_none() && (self.may_borrow || !resource.is_revocable());
        let has_labels = resource.reservation().map_or(self.reservation.is_empty(), |made| made.labels == self.reservation);
        is_plain && (has_labels || self.reserved_last) && self.accepts_role(resource)
    }

    fn accepts_role(&self, resource: &Resource) -> bool {
        self.roles.is_empty() || self.roles.contains(resource.reserved_for().unwrap_or(&Role::any()))
    }
}

/// The part of an offer that covers a task's [`Needs`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Matched {
    /// The resources to launch with, ports included, with their reservations and allocation role.
    pub resources: Resources,
    /// The host ports, in the order of [`Needs::ports`].
    pub ports: Vec<u16>,
}

/// One thing that an offer lacks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Missing {
    /// Nothing in the offer belongs to an accepted role.
    #[error("no resources of an accepted role")]
    Role,
    /// The offer lacks the labelled reservation.
    #[error("its reservation is not offered")]
    Reservation,
    /// Too little of a scalar, or too few ports.
    #[error("{name}: needs {needed}, offered {offered}")]
    Resource {
        /// The resource.
        name: Name,
        /// The task's amount.
        needed: Scalar,
        /// The usable amount in the offer.
        offered: Scalar,
    },
    /// A required port is taken, or outside the agent's range.
    #[error("port {0} is not offered")]
    Port(u16),
}

/// What is left of an offer while tasks are placed on it.
#[derive(Clone, Debug)]
pub struct Available(Resources);

impl From<Resources> for Available {
    fn from(resources: Resources) -> Available {
        Available(resources)
    }
}

impl Available {
    /// The whole offer.
    pub fn of(offer: &Offer) -> Available {
        Available(offer.resources.clone())
    }

    /// What no task has taken.
    pub fn resources(&self) -> &Resources {
        &self.0
    }

    /// Takes resources that the caller picked itself, such as a persistent volume. Returns false if they are not there.
    pub fn take_exactly(&mut self, resources: &Resources) -> bool {
        self.0.subtract(resources).is_ok()
    }

    /// Takes one task's resources, by default reserved ones first. `random` picks the ports; pass `ctx.random().bits()`.
    ///
    /// Volumes and disks with a source are never taken, and revocable resources only [on request](Needs::or_revocable).
    ///
    /// # Errors
    /// Everything that is missing, in the order of `needs` with ports last. Nothing is taken then.
    pub fn take(&mut self, needs: &Needs, random: u64) -> Result<Matched, Vec<Missing>> {
        if !self.0.is_empty() && !self.0.iter().any(|resource| needs.accepts_role(resource)) {
            return Err(vec![Missing::Role]);
        }
        let mut usable = self.0.filter(|resource| needs.accepts(resource));
        if usable.is_empty() && !needs.reservation.is_empty() {
            return Err(vec![Missing::Reservation]);
        }
        let (mut resources, mut missing) = (Resources::none(), Vec::new());
        for (name, needed) in &needs.scalars {
            // The master refuses a task that has one scalar both revocable and not.
            let regular = usable.iter().filter(|resource| !resource.is_revocable());
            let mut found = pick_scalar(regular, name, *needed, needs.reserved_last);
            if needs.may_borrow {
                let revocable = usable.iter().filter(|resource| resource.is_revocable());
                let borrowed = pick_scalar(revocable, name, *needed, needs.reserved_last);
                if borrowed.scalar(name) > found.scalar(name) {
                    found = borrowed;
                }
            }
            let offered = found.scalar(name).unwrap_or(Scalar::ZERO);
            if offered < *needed {
                missing.push(Missing::Resource { name: name.clone(), needed: *needed, offered });
            }
            usable.subtract_what_is_there(&found);
            resources.add(&found);
        }
        let ports = pick_ports(usable.ranges(&Name::PORTS), &needs.ports, random, &mut missing);
        if !missing.is_empty() {
            return Err(missing);
        }
        for port in &ports {
            let mut single = Ranges::none();
            single.add_range(Range::single(u64::from(*port)));
            let amount = Amount::Ranges(single);
            let source =
                usable.iter().find(|resource| *resource.name() == Name::PORTS && resource.amount().contains(&amount));
            if let Some(Ok(resource)) = source.map(|source| source.clone().with_amount(amount)) {
                resources.add_one(resource);
            }
        }
        self.0.subtract_what_is_there(&resources);
        Ok(Matched { resources, ports })
    }
}

fn pick_scalar<'a>(
    usable: impl Iterator<Item = &'a Resource>,
    name: &Name,
    mut needed: Scalar,
    reserved_last: bool,
) -> Resources {
    let mut sources: Vec<_> = usable.filter(|resource| resource.name() == name).collect();
    sources.sort_by_key(|resource| resource.is_unreserved() != reserved_last);
    let part = |source: &Resource| {
        let part = source.clone().shrink(needed)?;
        needed = needed.minus_or_zero(part.scalar()?);
        Some(part)
    };
    sources.into_iter().filter_map(part).collect()
}

/// Replaces the zeros in `wanted` with consecutive free ports, from a random start.
fn pick_ports(mut free: Ranges, wanted: &[u16], random: u64, missing: &mut Vec<Missing>) -> Vec<u16> {
    for not_ports in [Range::new(0, 0), Range::new(1 << 16, u64::MAX)].into_iter().flatten() {
        free.subtract_range(not_ports);
    }
    let offered = Scalar::whole(free.count() as i64);
    for &port in wanted.iter().filter(|port| **port != 0) {
        if !free.has(port.into()) {
            missing.push(Missing::Port(port));
        }
        free.subtract_range(Range::single(port.into()));
    }
    let skipped = free.first(random % free.count().max(1));
    free.subtract(&skipped);
    let mut any = free.numbers().chain(skipped.numbers()).map(|port| port as u16);
    let ports: Vec<u16> = wanted.iter().filter_map(|&port| if port == 0 { any.next() } else { Some(port) }).collect();
    if ports.len() < wanted.len() {
        missing.push(Missing::Resource { name: Name::PORTS, needed: Scalar::whole(wanted.len() as i64), offered });
    }
    ports
}
