//! `mesos list`.

use clap::Args;
use libprocess::os::blocking;
use serde_json::json;

use crate::{
    commands::{
        deploy::states::{self, StateFilter},
        show,
    },
    failure::Failure,
    remote::{Remote, RemoteFlags, escaped},
    table::Table,
    workloads::{MAX_LISTED, Prefetched, Workload, Workloads},
};

#[derive(Args, Debug)]
#[command(mut_arg("state", |flag| flag.value_parser(states::names(&["failing"]))))]
pub(crate) struct ListArgs {
    /// List only those that have this text in their name or labels.
    search: Option<String>,
    #[command(flatten)]
    filter: StateFilter,
    /// List only those that are failing, or get no resources.
    #[arg(long)]
    attention: bool,
    /// List only this framework's workloads.
    #[arg(long, value_name = "NAME")]
    framework: Option<String>,
    #[command(flatten)]
    pub(crate) remote: RemoteFlags,
}

pub(crate) fn run(args: &ListArgs, as_json: bool) -> Result<(), Failure> {
    blocking::wait(async {
        let (cluster, prefetched) = match args.framework {
            // The other frameworks must not delay it.
            Some(_) => (args.remote.connect().await?, Prefetched::default()),
            None => Prefetched::connect(&args.remote, &query(args)).await?,
        };
        let printed = print(&cluster, prefetched, args, as_json).await;
        // It has only read, so it need not spend a round trip on a graceful shutdown.
        cluster.disconnect().await;
        printed
    })
}

fn query(args: &ListArgs) -> String {
    let search = escaped(args.search.as_deref().unwrap_or_default());
    let state = args.filter.shared_name().unwrap_or_default();
    format!("search={search}&state={state}&attention={}", args.attention)
}

async fn print(cluster: &Remote, prefetched: Prefetched, args: &ListArgs, as_json: bool) -> Result<(), Failure> {
    let workloads = Workloads::open_with(cluster, args.framework.as_deref(), prefetched).await?;
    let has_frameworks = !workloads.trusted.frameworks.is_empty();
    if !has_frameworks && let Some(name) = &args.framework {
        return Err(Failure::new(format!("no connected framework {name} lists workloads; see `mesos frameworks`")));
    }
    let mut listed = workloads.list(&query(args), MAX_LISTED).await;
    for name in &workloads.trusted.disconnected {
        listed.failures.push((name.clone(), "it is disconnected".to_owned()));
    }
    let is_partial = !listed.failures.is_empty() || listed.omitted > 0;
    for name in &listed.unsupported {
        listed.failures.push((name.clone(), "it does not list them; `mesos tasks` has its tasks".to_owned()));
    }
    listed.warn_of_failures();
    if listed.omitted > 0 {
        eprintln!("warning: {} more are left out; narrow the list with a search text or --state", listed.omitted);
    }
    let nothing = match () {
        () if !has_frameworks && !listed.failures.is_empty() => "no framework answers; see `mesos frameworks`",
        () if !has_frameworks && cluster.is_local() => {
            "no workloads, and no framework to run them; use `mesos local --with all`"
        }
        () if !has_frameworks => "no workloads, and no framework to run them; see `mesos start --help`",
        () if args.attention || args.search.is_some() => "no workload matches",
        () => args.filter.if_empty("no workloads; add one with `mesos deploy FILE`"),
    };
    let is_complete = listed.failures.is_empty() && listed.omitted == 0;
    show(as_json, &json!({ "workloads": listed.workloads, "complete": is_complete }), || table(&listed.workloads), nothing)?;
    if is_partial { Err(Failure::new("the list is incomplete")) } else { Ok(()) }
}

fn table(workloads: &[Workload]) -> Table {
    let mut table = Table::new(&["NAME", "KIND", "STATE", ">READY", "FRAMEWORK?", "MESSAGE"]);
    for Workload { framework, view, .. } in workloads {
        table.row([
            super::details::title(view),
            view.kind.clone(),
            view.condition(),
            if view.wanted == 0 && view.ready == 0 { "-".to_owned() } else { format!("{}/{}", view.ready, view.wanted) },
            framework.clone(),
            view.reasons.first().cloned().unwrap_or_default(),
        ]);
    }
    table
}
