//! One daemon's configuration on this host: what is there already, and what `init` and `join` write.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use clap::Args;
use libprocess::{identity::ClusterAuthority, keys::ClusterKey};
use mesos_daemon::{
    files,
    issuer::{CLUSTER_AUTHORITY, dns_name},
};
use mesos_master::GatewayFlags;

use super::{
    Daemon,
    authority::{self, HttpsAuthority},
};
use crate::{
    config::{ConfigFlags, Source},
    frameworks::{self, BuiltIn},
};

/// The flags of `init` and `join`. One that is left out keeps its configured value.
#[derive(Args, Debug)]
pub(super) struct HostFlags {
    /// This host's IP address, as the other hosts reach it [default for join: the one that routes to the masters].
    #[arg(long, value_name = "IP")]
    ip: Option<IpAddr>,
    /// The daemon's port [default: 5050 for a master, 5051 for an agent, 5052 for a load balancer's node, or the
    /// framework's own].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// A DNS name of this host, for its HTTPS certificate and for links. The masters must resolve it to --ip.
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Directory for the daemon's state [default: the daemon's name, in /var/lib/mesos].
    #[arg(long = "work_dir", value_name = "DIR")]
    work_dir: Option<PathBuf>,
    /// Also set these frameworks up on this master's host, separated by commas.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = frameworks::name_parser())]
    pub(super) with: Vec<&'static BuiltIn>,
    /// Only configure this host, and do not start the daemon.
    #[arg(long = "no-start")]
    pub(super) no_start: bool,
    #[command(flatten)]
    gateway: GatewayFlags,
    #[command(flatten)]
    config: ConfigFlags,
}

impl HostFlags {
    pub(super) fn root(&self) -> &Path {
        &self.config.config_root
    }

    /// The flags for a framework of `--with`, on the host of `master`.
    pub(super) fn of_framework(&self, framework: &BuiltIn, master: &Host) -> HostFlags {
        HostFlags {
            ip: Some(master.address.ip()),
            port: None,
            hostname: master.hostname.clone(),
            work_dir: self.work_dir.as_ref().map(|directory| directory.join(framework.name)),
            with: Vec::new(),
            no_start: self.no_start,
            gateway: GatewayFlags::default(),
            config: self.config.clone(),
        }
    }
}

/// The flags that a daemon would start with, without the defaults.
pub(super) fn configured(root: &Path, daemon: Daemon) -> Result<BTreeMap<String, String>, String> {
    configured_with(root, daemon, &[])
}

/// Like [`configured`], as if these settings were written too.
fn configured_with(root: &Path, daemon: Daemon, settings: &[(&str, String)]) -> Result<BTreeMap<String, String>, String> {
    let root = OsString::from_iter(["--config_root=".as_ref(), root.as_os_str()]);
    let words = ["mesos"].into_iter().chain(daemon.subcommand()).map(OsString::from);
    let settings = settings.iter().map(|(name, value)| OsString::from(format!("--{name}={value}")));
    let cli = crate::args::read(words.chain([root]).chain(settings).collect()).map_err(|error| {
        let error = error.to_string();
        let cause = error.split("\nUsage:").next().unwrap_or_default().trim_start_matches("error:").trim();
        format!("the configuration of `mesos {}` is invalid: {cause}", daemon.subcommand().join(" "))
    })?;
    let settings = cli.config.settings.into_iter().filter(|(_, setting)| setting.source != Source::Default);
    Ok(settings.filter_map(|(name, setting)| Some((name, setting.value?))).collect())
}

/// A daemon's names for the settings that all of them have.
struct Names {
    ip: &'static str,
    port: &'static str,
    work_dir: &'static str,
    masters: &'static str,
}

fn names(daemon: Daemon) -> Names {
    match daemon {
        Daemon::Master => Names { ip: "ip", port: "port", work_dir: "work_dir", masters: "masters" },
        Daemon::Agent => Names { ip: "ip", port: "port", work_dir: "work_dir", masters: "master" },
        Daemon::Framework(framework) if framework.is_legacy => {
            Names { ip: "http_address", port: "http_port", work_dir: "identity_dir", masters: "master" }
        }
        Daemon::Balancer => Names { ip: "ip", port: "node-port", work_dir: "identity_dir", masters: "master" },
        Daemon::Framework(_) => Names { ip: "ip", port: "port", work_dir: "identity_dir", masters: "master" },
    }
}

pub(super) struct Host {
    pub(super) daemon: Daemon,
    /// Usually `/etc`.
    pub(super) root: PathBuf,
    pub(super) address: SocketAddr,
    pub(super) hostname: Option<String>,
    pub(super) work_dir: PathBuf,
    gateway: GatewayFlags,
    configured: BTreeMap<String, String>,
}

impl Host {
    /// Merges the flags with the configuration. Fails if setting the daemon up would cut it off from its state.
    pub(super) fn new(daemon: Daemon, flags: &HostFlags, default_ip: Option<IpAddr>) -> Result<Host, String> {
        Host::with_settings(daemon, flags, default_ip, &[])
    }

    /// Like [`new`](Self::new). It also checks further settings, which the caller will write.
    pub(super) fn with_settings(
        daemon: Daemon,
        flags: &HostFlags,
        default_ip: Option<IpAddr>,
        settings: &[(&str, String)],
    ) -> Result<Host, String> {
        if daemon == Daemon::Balancer && (flags.ip.is_some() || flags.hostname.is_some()) {
            return Err("a load balancer takes no --ip or --hostname; write flags of `mesos lb`, such as bind-addr, \
                        as files in /etc/mesos-lb"
                .to_owned());
        }
        let (root, names) = (flags.config.config_root.clone(), names(daemon));
        files::create_directory(&root)?;
        let configured = configured_with(&root, daemon, settings)?;
        if let Some(name) = ["advertise_ip", "advertise_port", "ip_discovery_command"]
            .into_iter()
            .find(|name| configured.contains_key(*name))
        {
            return Err(format!("--{name} is configured, which needs a set-up by hand; remove it, and pass --ip"));
        }
        let configured_ip = configured.get(names.ip).and_then(|ip| ip.parse::<IpAddr>().ok());
        let ip = flags.ip.or(configured_ip).or(default_ip).filter(|ip| !ip.is_unspecified());
        let ip = ip.ok_or("set --ip to the address at which the other hosts reach this one")?;
        let configured_port = configured.get(names.port).and_then(|port| port.parse().ok());
        let address = SocketAddr::new(ip, flags.port.or(configured_port).unwrap_or(daemon.default_port()));
        let hostname = dns_name(flags.hostname.as_ref().or(configured.get("hostname")));
        hostname.as_deref().map_or(Ok(()), authority::check_hostname)?;
        let work_dir = flags.work_dir.clone().or_else(|| configured.get(names.work_dir).map(PathBuf::from));
        let work_dir = work_dir.unwrap_or_else(|| Path::new("/var/lib/mesos").join(daemon.name()));
        let gateway = flags.gateway.clone();
        if daemon != Daemon::Master && (gateway.public_url.is_some() || !gateway.trusted_proxies.is_empty()) {
            return Err("--public_url and --trusted_proxies are for masters; leave them out".to_owned());
        }
        if gateway.public_url.is_some() && gateway.trusted_proxies.is_empty() && !configured.contains_key("trusted_proxies")
        {
            eprintln!(
                "mesos: warning: all users of the proxy will share one limit on failed logins; add --trusted_proxies with its address"
            );
        }
        let host = Host { daemon, root, address, hostname, work_dir, gateway, configured };
        host.check_state()?;
        Ok(host)
    }

    fn check_state(&self) -> Result<(), String> {
        let (daemon, work_dir) = (self.daemon, self.work_dir.display());
        if !self.configured.contains_key("masters_file") {
            return match self.has_state() {
                true => Err(format!(
                    "{work_dir} holds the state of a cluster that was set up by hand; stop the {daemon} and move the \
                     directory away, or set another --work_dir"
                )),
                false => Ok(()),
            };
        }
        if daemon != Daemon::Master || self.masters().is_none() {
            return Ok(());
        }
        let current = [self.address.ip().to_string(), self.address.port().to_string(), work_dir.to_string()];
        for (name, value) in ["ip", "port", "work_dir"].into_iter().zip(current) {
            if let Some(old) = self.configured.get(name).filter(|old| **old != value) {
                return Err(format!(
                    "this host's master is set up with --{name}={old}; leave the flag out, or change {} by hand",
                    self.setting_file(name).display()
                ));
            }
        }
        Ok(())
    }

    pub(super) fn has_state(&self) -> bool {
        ["raft", "registry", "meta"].iter().any(|name| self.work_dir.join(name).exists())
    }

    /// The list of masters, once the daemon is set up.
    pub(super) fn masters(&self) -> Option<String> {
        crate::config::values::read_value(&self.masters_file()).ok()
    }

    pub(super) fn public_url(&self) -> Option<String> {
        self.gateway.public_url.as_ref().map(ToString::to_string).or_else(|| self.configured.get("public_url").cloned())
    }

    pub(super) fn is_configured(&self, name: &str) -> bool {
        self.configured.contains_key(name)
    }

    pub(super) fn masters_file(&self) -> PathBuf {
        self.setting_file(names(self.daemon).masters)
    }

    fn setting_file(&self, name: &str) -> PathBuf {
        self.root.join(self.daemon.settings_directory()).join(name)
    }

    pub(super) fn set(&self, name: &str, value: impl std::fmt::Display) -> Result<(), String> {
        files::write_public(&self.setting_file(name), &format!("{value}\n"))
    }

    pub(super) fn key_file(&self) -> PathBuf {
        self.root.join("mesos/cluster-key")
    }

    pub(super) fn authority_file(&self) -> PathBuf {
        self.root.join("mesos/https-authority")
    }

    pub(super) fn ca_file(&self) -> PathBuf {
        self.root.join("mesos/https-ca.pem")
    }

    /// Writes what every daemon has, except the list of masters. `certificate` includes its key.
    pub(super) fn configure(&self, cluster: &str, ca: &str, certificate: &str) -> Result<(), String> {
        let names = names(self.daemon);
        files::write_public(&self.ca_file(), ca)?;
        files::write_public(&self.root.join("mesos").join(CLUSTER_AUTHORITY), &format!("{cluster}\n"))?;
        self.set(names.ip, self.address.ip())?;
        self.set(names.port, self.address.port())?;
        self.set(names.work_dir, self.work_dir.display())?;
        // Links to the daemon must use a name that is in its certificate.
        self.set("hostname", self.hostname.clone().unwrap_or_else(|| self.address.ip().to_string()))?;
        self.set("masters_file", self.masters_file().display())?;
        if let Some(own) = ["ssl_cert_file", "ssl_keystore_path"].into_iter().find(|own| self.configured.contains_key(*own))
        {
            eprintln!("--{own} is configured, so HTTPS keeps that certificate");
            return Ok(());
        }
        let file = self.root.join(format!("mesos/{}.pem", self.daemon));
        files::write_secret(&file, certificate)?;
        self.set("ssl_cluster_cert_file", file.display())
    }

    /// Like [`configure`](Self::configure), for a master, which signs its own certificate.
    pub(super) fn configure_master(&self, key: &ClusterKey, authority: &HttpsAuthority) -> Result<(), String> {
        files::replace_key(&self.key_file(), &key.to_text())?;
        files::replace_key(&self.authority_file(), &authority.to_pem())?;
        self.set("cluster-key", self.key_file().display())?;
        self.set("https_authority", self.authority_file().display())?;
        if let Some(url) = &self.gateway.public_url {
            self.set("public_url", url)?;
        }
        if !self.gateway.trusted_proxies.is_empty() {
            self.set(
                "trusted_proxies",
                Vec::from_iter(self.gateway.trusted_proxies.iter().map(ToString::to_string)).join(","),
            )?;
        }
        // The packages set it to 1, with which a master of release 0.5.0 refuses to start in a group of three.
        files::remove(&self.setting_file("quorum"))?;
        self.configure_with_keys(key, authority)
    }

    /// Like [`configure`](Self::configure), on a host that has the cluster's keys.
    pub(super) fn configure_with_keys(&self, key: &ClusterKey, authority: &HttpsAuthority) -> Result<(), String> {
        let certificate = authority.key_and_certificate(self.address.ip(), self.hostname.as_deref(), super::now())?;
        let cluster = ClusterAuthority::of_key(key).map_err(|error| error.to_string())?;
        self.configure(&cluster.to_string(), &authority.certificate(), &certificate)
    }

    /// The daemon enrols with it at its first start, and then keeps its identity in its work directory.
    pub(super) fn set_join_token(&self, token: &str) -> Result<(), String> {
        let file = self.root.join(format!("mesos/{}.token", self.daemon));
        files::write_secret(&file, &format!("{token}\n"))?;
        self.set("join_token", format_args!("file://{}", file.display()))
    }

    pub(super) fn remove_masters(&self) -> Result<(), String> {
        files::remove(&self.masters_file())
    }

    pub(super) fn set_masters(&self, masters: &str) -> Result<(), String> {
        self.set(names(self.daemon).masters, masters)
    }
}
