//! `mesos login`: verifies a cluster, exchanges a password for tokens, and saves them as a context.

use std::{
    io::{self, IsTerminal},
    path::PathBuf,
};

use clap::Args;
use libprocess::{Role, http::Credential, identity::check_principal, os::blocking};
use mesos_detector::{Detector, zookeeper};
use mesos_node::login::{self, Context, Contexts, Master, Tokens, Trusted};
use nix::unistd::{Uid, User};

use super::{complain, context::describe};
use crate::{failure::Failure, node_flags::KeyFlags, output, password, remote::RemoteFlags};

pub(crate) const EXAMPLES: &str = "\
Examples:
  mesos login m1 --user ada
  mesos login https://cluster.example.org --user ada
  mesos login m1,m2,m3 --context prod --user ci --password-file password --fingerprint sha256:...
  mesos login                 renew the current context's login";

#[derive(Args, Debug)]
pub(crate) struct LoginArgs {
    /// The masters, separated by commas, any one of them, or an https:// or zk:// URL [default: the context's, or else
    /// this host's].
    #[arg(env = "MESOS_MASTER", value_name = "ADDRESS")]
    address: Option<String>,
    /// The user to log in as [default: the context's, or else the local user].
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Read the password from this file, or with - from stdin [default: ask on the terminal].
    #[arg(long = "password-file", value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The fingerprint of the cluster's authority [default: the one already known, or else ask on the terminal].
    #[arg(long, value_name = "sha256:DIGEST", value_parser = parse_fingerprint)]
    fingerprint: Option<String>,
    /// The name of the context [default: the one that has this master, or else the address].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
}

fn parse_fingerprint(text: &str) -> Result<String, String> {
    let text = text.trim().to_ascii_lowercase();
    match text.strip_prefix("sha256:") {
        Some(digest) if digest.len() == 64 && digest.bytes().all(|byte| byte.is_ascii_hexdigit()) => Ok(text),
        _ => Err("a fingerprint is sha256: and 64 hexadecimal digits".to_owned()),
    }
}

pub(super) fn run(args: &LoginArgs, as_json: bool) -> Result<(), Failure> {
    let contexts = Contexts::load().map_err(Failure::new)?;
    let previous = match (&args.context, &args.address) {
        (Some(name), _) => contexts.get(name).ok(),
        (None, Some(address)) => contexts.only_one_of(address).map_err(Failure::new)?,
        (None, None) => contexts.current(),
    };
    let masters = addresses(args, previous)?;
    let host = masters[0].rsplit('/').next().unwrap_or_default();
    let name = args.context.clone().unwrap_or_else(|| previous.map_or(host, |context| &context.name).to_owned());
    login::check_name(&name).map_err(Failure::new)?;
    let user = match (&args.user, previous) {
        (Some(user), _) => user.clone(),
        (None, Some(context)) => context.user.clone(),
        (None, None) => local_user()?,
    };
    check_principal(&user).map_err(|error| Failure::new(format!("--user: {error}")))?;

    let list = masters.join(",");
    let master = blocking::wait(login::first_master(&list)).map_err(Failure::new)?;
    let known = previous.or_else(|| contexts.of_cluster(&list).first().copied());
    let trusted = verify(&master, args.fingerprint.as_deref(), known.map(Context::trusted))?;

    let password = password::read(args.password_file.as_deref(), &format!("Password for {user}: "))?;
    let credential = Credential::new(&user, &password).map_err(Failure::new)?;
    let token = |role| blocking::wait(login::log_in(&list, &trusted, &credential, role)).map_err(Failure::new);
    let tokens = Tokens { operator: token(Role::Operator)?, framework: token(Role::Framework)? };
    let mut context = Context { name, masters, authority: trusted.authority, user, tokens: Some(tokens), https_ca: None };
    blocking::wait(complete(&mut context, as_json))?;

    let saved = Contexts::edit(|contexts| {
        contexts.insert(context.clone());
        contexts.set_current(&context.name)
    });
    saved.map_err(Failure::new)?;
    if as_json {
        return output::json(&describe(&context, true));
    }
    output::line(format!("logged in as {}; the current context is {}", context.user, context.name))
}

/// The masters to log in at, as `host:port`. There is at least one.
fn addresses(args: &LoginArgs, previous: Option<&Context>) -> Result<Vec<String>, Failure> {
    let given = match (&args.address, previous) {
        (Some(address), _) => Some(address.clone()),
        (None, Some(context)) => Some(context.masters.join(",")),
        (None, None) => login::host_masters(None).map_err(Failure::new)?,
    };
    let given =
        given.ok_or_else(|| Failure::new("no cluster is known; run `mesos login ADDRESS` with a master's address"))?;
    if given.trim_start().starts_with(zookeeper::Url::SCHEME) {
        // The URL may hold a password, and a context lists all masters anyway.
        return Ok(mesos_driver::masters(&given).map_err(Failure::new)?.iter().map(ToString::to_string).collect());
    }
    Ok(Detector::new(&given).map_err(Failure::new)?.to_string().split(',').map(str::to_owned).collect())
}

fn local_user() -> Result<String, Failure> {
    let user = User::from_uid(Uid::effective()).ok().flatten();
    user.map(|user| user.name).ok_or_else(|| Failure::new("the local user has no name; set --user"))
}

/// Decides whether to trust the authority that a master claims. `known` is that of an earlier login at this address.
fn verify(master: &Master, expected: Option<&str>, known: Option<Trusted>) -> Result<Trusted, Failure> {
    let (address, fingerprint) = (&master.address, master.authority.fingerprint());
    let accepted = Trusted { authority: master.authority, source: "the accepted fingerprint".to_owned() };
    match (expected, known) {
        (Some(expected), _) if expected == fingerprint => return Ok(accepted),
        (Some(expected), _) => {
            return Err(Failure::new(format!(
                "the authority of {address} is {fingerprint}, not {expected}, so the password was not sent; check the \
                 address and the fingerprint"
            )));
        }
        (None, Some(known)) if known.authority == master.authority => return Ok(known),
        (None, Some(known)) => return Err(Failure::new(known.mismatch(master))),
        (None, None) => {}
    }
    if let Some(host) = login::host_authority(None).map_err(Failure::new)?.filter(|host| host.authority == master.authority)
    {
        return Ok(host);
    }
    if !io::stdin().is_terminal() {
        return Err(Failure::new(format!(
            "{address} claims the unknown authority {fingerprint}; get the cluster's fingerprint from an administrator, and \
             pass it with --fingerprint"
        )));
    }
    eprintln!("The authority of {address} has the fingerprint\n  {fingerprint}");
    eprint!("Is this the one that your administrator gave you? [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| Failure::new(format!("cannot read the answer: {error}")))?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(accepted),
        _ => Err(Failure::new("the fingerprint was not accepted, so no password was sent")),
    }
}

/// Connects with the new login, and adds the other masters and the HTTPS authority to the context.
async fn complete(context: &mut Context, as_json: bool) -> Result<(), Failure> {
    let cluster =
        RemoteFlags::without_contexts(context.masters.join(","), KeyFlags::of_context(context.clone())).connect().await?;
    cluster.add_masters_to(context);
    match cluster.get_optional("/master/https-ca").await {
        Ok(response) => context.https_ca = response.map(|response| String::from_utf8_lossy(&response.body).into_owned()),
        Err(failure) => complain(&format!("warning: cannot get the HTTPS authority: {}", failure.why), as_json),
    }
    cluster.close().await;
    Ok(())
}
