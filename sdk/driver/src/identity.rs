//! The flags that choose the identity of a framework's node.

use clap::Args;
use libprocess::http::Credential;
use mesos_node::identity::{NodeIdentity, read_credential};

#[derive(Args, Clone, Debug)]
#[command(about = None, long_about = None)]
pub(crate) struct IdentityFlags {
    /// File with the cluster key [default: /etc/mesos/cluster-key, or on loopback a key generated for this user].
    #[arg(long = "cluster_key", env = "MESOS_CLUSTER_KEY", value_name = "FILE")]
    cluster_key: Option<std::path::PathBuf>,
    /// Join token from `mesos cluster token`, or file://PATH, instead of the cluster key.
    #[arg(long = "join_token", env = "MESOS_JOIN_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    join_token: Option<String>,
    /// File with a user's name and password, or a principal and its secret: `{"principal": NAME, "secret": SECRET}`.
    #[arg(long, env = "MESOS_CREDENTIAL", value_name = "FILE", value_parser = read_credential)]
    credential: Option<Credential>,
    /// The context of `mesos login` to use, or `none` [default: the one that has --master, or else the current one].
    #[arg(long, env = "MESOS_CONTEXT", value_name = "NAME")]
    context: Option<String>,
    /// Disable peer authentication, for a cluster that runs with --insecure.
    #[arg(long)]
    insecure: bool,
}

impl From<IdentityFlags> for NodeIdentity {
    fn from(IdentityFlags { cluster_key, join_token, credential, context, insecure }: IdentityFlags) -> NodeIdentity {
        NodeIdentity { cluster_key, join_token, credential, context, insecure, login: None }
    }
}
