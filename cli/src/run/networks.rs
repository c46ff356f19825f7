//! `--network` and `--publish`.

use mesos_protocol::{
    container::{ContainerInfo, ContainerKind, NetworkInfo, PortMapping},
    values::{Range, Ranges},
};

const BRIDGE: &str = "mesos-bridge";

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct NetworkFlags {
    /// Run in this container network, such as mesos-bridge. The agent needs root [default: the host's network].
    #[arg(long, value_name = "NAME")]
    network: Option<String>,
    /// Map a port that the agent offers to one of the container. Implies --network=mesos-bridge. Can be repeated.
    #[arg(long, value_name = "HOST:CONTAINER[/udp]", value_parser = parse_mapping)]
    publish: Vec<PortMapping>,
}

impl NetworkFlags {
    pub(super) fn add_to(&self, container: &mut Option<ContainerInfo>) {
        if self.network.is_none() && self.publish.is_empty() {
            return;
        }
        let name = Some(self.network.clone().unwrap_or_else(|| BRIDGE.into()));
        let network = NetworkInfo { name, port_mappings: self.publish.clone(), ..NetworkInfo::default() };
        container.get_or_insert_with(|| ContainerInfo::new(ContainerKind::Mesos)).networks.push(network);
    }

    pub(super) fn host_ports(&self) -> Ranges {
        let mut ports = Ranges::none();
        for mapping in &self.publish {
            ports.add_range(Range::single(mapping.host_port.into()));
        }
        ports
    }
}

fn parse_mapping(text: &str) -> Result<PortMapping, &'static str> {
    const EXPECTED: &str = "expected two ports and optionally tcp or udp, such as 31000:80 or 31000:53/udp";
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    if !["tcp", "udp"].contains(&protocol) {
        return Err(EXPECTED);
    }
    let (host, container) = ports.split_once(':').ok_or(EXPECTED)?;
    let port = |text: &str| text.parse().ok().filter(|port| *port > 0).ok_or(EXPECTED);
    Ok(PortMapping { host_port: port(host)?, container_port: port(container)?, protocol: Some(protocol.into()) })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(35), ..ProptestConfig::default() })]

        #[test]
        fn mappings_are_read_back_or_refused(host in 0..70_000_u32, container in 0..70_000_u32, suffix in "|/tcp|/udp|/|/ip|:1") {
            let is_valid = [host, container].iter().all(|port| (1..=65_535).contains(port)) && [0, 4].contains(&suffix.len());
            let parsed = parse_mapping(&format!("{host}:{container}{suffix}"));
            let ports = parsed.ok().map(|mapping| (u32::from(mapping.host_port), u32::from(mapping.container_port)));
            prop_assert_eq!(ports, is_valid.then_some((host, container)));
        }
    }
}
