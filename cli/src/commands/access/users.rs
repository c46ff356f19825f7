//! `mesos user`.

use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use mesos_access::policy::Grant;
use mesos_client::plan::{self, ConsentFlags, Effect, Plan, YesFlag};
use serde_json::json;

use super::{
    Listing, check_administrators, edit, edit_own_login, grants::Membership, lockout, require_other_administrator,
    warn_of_no_administrator, warn_of_principals_without_user, workloads::Workloads,
};
use crate::{
    commands::{on, outcome::OutcomeFlags, show},
    failure::Failure,
    identity::{Account, Identity},
    password,
    remote::{Remote, RemoteFlags},
    table::Table,
};

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Add a user. With the first one, the cluster starts to enforce its access policy.
    #[command(after_help = "Examples:\n  mesos user add ada --administrator\n  \
        mesos user add bob --role eng --run-as nobody\n  mesos user add ci --deployer --role eng --run-as nobody\n  \
        mesos user add marathon --framework --no-password")]
    Add(AddArgs),
    /// List the users and their grants.
    #[command(after_help = "Example:\n  mesos user list")]
    List(RemoteFlags),
    /// Set a password. This ends the user's logins, and revokes its tokens.
    #[command(after_help = "Examples:\n  mesos user passwd\n  mesos user passwd bob --password-file -")]
    Passwd(PasswdArgs),
    /// Remove a user, and end all of its access.
    #[command(after_help = "Example:\n  mesos user remove bob")]
    Remove(RemoveArgs),
    /// List or stop the apps, jobs, stacks and tasks that a user defined last, also after its removal.
    #[command(after_help = "Example:\n  mesos user workloads bob --stop")]
    Workloads(WorkloadsArgs),
}

// The variables have their own names, so that those for other commands neither grant access nor set a password.
#[derive(Args, Debug)]
pub(crate) struct AddArgs {
    /// The user's name.
    name: String,
    /// Allow the user everything.
    #[arg(long)]
    administrator: bool,
    /// Let the user read the listings and metrics of all roles.
    #[arg(long)]
    viewer: bool,
    /// Let the user run tasks in every role as every user, as Marathon and Chronos do.
    #[arg(long)]
    framework: bool,
    /// Let the user read what a viewer reads, and use the certificates that load balancers share, as `mesos lb` does.
    #[arg(long)]
    balancer: bool,
    /// Let the user only deploy and roll back the stacks of --role, in place of making it a member.
    #[arg(long, requires = "role")]
    deployer: bool,
    #[command(flatten)]
    membership: Membership,
    /// Set no password. The user then needs a join token with its name as the principal.
    #[arg(long = "no-password", conflicts_with = "password_file")]
    no_password: bool,
    /// File with the user's password; - reads stdin [default: ask on the terminal].
    #[arg(long = "password-file", env = "MESOS_NEW_PASSWORD_FILE", value_name = "FILE")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    consent: YesFlag,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Args, Debug)]
pub(crate) struct PasswdArgs {
    /// The user's name [default: your own].
    name: Option<String>,
    /// File with the new password; - reads stdin [default: ask on the terminal].
    #[arg(long = "password-file", env = "MESOS_NEW_PASSWORD_FILE", value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// File with your current password, which administrators do not need [default: ask on the terminal].
    #[arg(long = "current-password-file", value_name = "FILE")]
    current_password_file: Option<PathBuf>,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Args, Debug)]
pub(crate) struct RemoveArgs {
    /// The user's name.
    name: String,
    /// Confirm the removal of the last user, after which the cluster enforces no policy.
    #[arg(long = "disable_policy")]
    disable_policy: bool,
    #[command(flatten)]
    consent: YesFlag,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Args, Debug)]
pub(crate) struct WorkloadsArgs {
    /// The user's name.
    name: String,
    /// Stop them. Their volumes are kept.
    #[arg(long)]
    stop: bool,
    #[command(flatten)]
    outcome: OutcomeFlags,
    #[command(flatten)]
    remote: RemoteFlags,
}

pub(super) fn run(command: Command, as_json: bool) -> Result<(), Failure> {
    match command {
        Command::Add(args) => on(&args.remote, async |cluster| add(cluster, &args, as_json).await),
        Command::List(remote) => on(&remote, async |cluster| list(cluster, as_json).await),
        Command::Passwd(args) => on(&args.remote, async |cluster| passwd(cluster, &args, as_json).await),
        Command::Remove(args) => on(&args.remote, async |cluster| remove(cluster, &args, as_json).await),
        Command::Workloads(args) => on(&args.remote, async |cluster| workloads(cluster, &args, as_json).await),
    }
}

async fn add(cluster: &Remote, args: &AddArgs, as_json: bool) -> Result<(), Failure> {
    let identity = Identity::of(cluster).await?;
    let is_first = !identity.enforced;
    if is_first {
        ConsentFlags::from(args.consent).require(&plan_enforcement(cluster, &identity, args).await?)?;
    }
    let name = &args.name;
    let password = if args.no_password { None } else { Some(password::read_new(args.password_file.as_deref(), name)?) };
    let levels = [
        (args.administrator, Grant::Administrator),
        (args.viewer, Grant::Viewer),
        (args.framework, Grant::Framework),
        (args.balancer, Grant::Balancer),
    ];
    let levels = levels.into_iter().filter_map(|(wanted, grant)| wanted.then_some(grant));
    let of_role = if args.deployer { args.membership.deployer() } else { args.membership.member() };
    let grants: Vec<Grant> = levels.chain(of_role).collect();
    let body = json!({ "name": name, "password": password, "grants": grants });
    let edited = edit(cluster, "/master/users/add", &body, as_json, |edited| {
        let mut text = format!("added {name}; grants: {}", edited.grants_text());
        if is_first {
            text += "\nthe access policy is now enforced: without the cluster key, every caller must be a user with a grant";
        }
        text
    });
    warn_of_principals_without_user(&edited.await?.without_user, as_json);
    if is_first && !args.administrator {
        warn_of_no_administrator(as_json);
    }
    Ok(())
}

/// What else changes when the first user turns the policy on.
async fn plan_enforcement(cluster: &Remote, identity: &Identity, args: &AddArgs) -> Result<Plan, Failure> {
    let mut plan = Plan::default();
    for principal in Listing::read(cluster).await?.without_user.iter().filter(|principal| **principal != args.name) {
        plan.push(Effect::from(format!("lock out the connected principal {principal}, until you add it as a user")));
    }
    if !args.administrator && !identity.holds_key {
        plan.push(lockout());
    }
    Ok(plan)
}

async fn list(cluster: &Remote, as_json: bool) -> Result<(), Failure> {
    Identity::of(cluster).await?;
    let listing = Listing::read(cluster).await?;
    let mut table = Table::new(&["NAME", "PASSWORD", "GRANTS"]);
    for user in &listing.users {
        let password = match (user.locked, user.has_password) {
            (true, _) => "locked",
            (false, true) => "yes",
            (false, false) => "no",
        };
        table.row([user.name.clone(), password.to_owned(), user.grants_text()]);
    }
    let value = json!({ "users": listing.users, "without_user": listing.without_user });
    show(as_json, &value, || table, "no users, so no policy is enforced; start with `mesos user add NAME --administrator`")?;
    if !listing.users.is_empty() {
        warn_of_principals_without_user(&listing.without_user, as_json);
    }
    if listing.lacks_administrator() {
        warn_of_no_administrator(as_json);
    }
    Ok(())
}

async fn passwd(cluster: &Remote, args: &PasswdArgs, as_json: bool) -> Result<(), Failure> {
    let identity = Identity::of(cluster).await?;
    let name = args.name.as_ref().or(identity.principal.as_ref());
    let name = name.ok_or_else(|| Failure::new("you are not logged in as a user; run `mesos user passwd NAME`"))?;
    let is_administrator = identity.holds_key || identity.user.as_ref().is_some_and(Account::is_administrator);
    let needs_current = identity.principal.as_ref() == Some(name) && !is_administrator;
    let current = match args.current_password_file.as_deref() {
        Some(file) if file == Path::new("-") && args.password_file.as_deref() == Some(file) => {
            return Err(Failure::new("only one of the two passwords can come from stdin; put the other in a file"));
        }
        None if !needs_current => None,
        None if !std::io::stdin().is_terminal() => {
            return Err(Failure::new("changing your password needs the current one; set --current-password-file"));
        }
        file => Some(password::read(file, "Current password: ")?),
    };
    let password = password::read_new(args.password_file.as_deref(), name)?;
    let body = json!({ "name": name, "password": password, "current": current });
    let done = format!("set the password of {name}; its logins and tokens have ended, so it must run `mesos login` again");
    if cluster.node.principal().as_ref() == Some(name) {
        return edit_own_login(cluster, "/master/auth/password", &body, as_json, &done).await;
    }
    edit(cluster, "/master/auth/password", &body, as_json, |_| done).await.map(drop)
}

async fn remove(cluster: &Remote, args: &RemoveArgs, as_json: bool) -> Result<(), Failure> {
    let identity = Identity::of(cluster).await?;
    let name = &args.name;
    // Without a policy, the caller keeps its access.
    if !args.disable_policy || Listing::read(cluster).await?.users.len() > 1 {
        require_other_administrator(cluster, &identity, name, args.consent).await?;
        super::require_no_scheduler(cluster, name, args.consent).await?;
    }
    let body = json!({ "name": name, "disable_policy": args.disable_policy });
    if cluster.node.principal().as_ref() == Some(name) {
        let done = format!("removed {name}, which was your own user");
        return edit_own_login(cluster, "/master/users/remove", &body, as_json, &done).await;
    }
    let edited = edit(cluster, "/master/users/remove", &body, as_json, |edited| match edited.enforced {
        true => format!("removed {name}"),
        false => format!("removed {name}; the cluster has no users, and no longer enforces a policy"),
    });
    edited.await?;
    if let Err(failure) = warn_of_workloads(cluster, name).await {
        eprintln!("{}", failure.why);
    }
    // An administrator who removes another user is still there.
    if identity.holds_key {
        check_administrators(cluster, as_json).await;
    }
    Ok(())
}

async fn warn_of_workloads(cluster: &Remote, name: &str) -> Result<(), Failure> {
    let found = Workloads::of(cluster, name, false).await?;
    if !found.workloads.is_empty() {
        eprintln!("these workloads of {name} keep running; `mesos user workloads {name} --stop` stops them:");
        eprintln!("{}", found.table().text(false).trim_end());
    }
    found.check_complete(name)
}

async fn workloads(
    cluster: &Remote,
    WorkloadsArgs { name, stop, outcome, .. }: &WorkloadsArgs,
    as_json: bool,
) -> Result<(), Failure> {
    let found = Workloads::of(cluster, name, *stop).await?;
    if *stop && !as_json && !found.workloads.is_empty() {
        crate::output::line("stopping:")?;
    }
    show(as_json, &json!(found), || found.table(), &format!("found no active workload of {name}"))?;
    if *stop && !outcome.detach {
        plan::wait(&cluster.node, (*outcome).into(), async || found.progress(cluster, name).await).await?;
    }
    found.check_complete(name)
}
