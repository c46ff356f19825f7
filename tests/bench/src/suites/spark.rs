//! Spark on two agents beside its standalone cluster with two workers, and the memory of a JVM that uses libmesos.

use std::{
    fs,
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::{SystemTime, UNIX_EPOCH},
};

use libprocess::time::secs;
use mesos_conformance::ports;

use super::{
    ha::daemons::{Cluster, Outcome, Process, wait_for},
    services::stub_agent,
    tasks,
};
use crate::figure::{Figure, Goal, median};

const EXECUTORS: usize = 2;
const SOAK_AGENTS: usize = 1000;

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let home = std::env::var_os("SPARK_HOME").ok_or("set SPARK_HOME to Spark 3, such as the directory of pyspark")?;
    let home = PathBuf::from(home);
    let mut figures = Vec::new();
    if ["spark_start", "spark_job"].iter().any(|name| name.starts_with(only)) {
        let (rounds, rows) = if quick { (1, 100_000) } else { (3, 30_000_000) };
        // Without the long job, there is time for more rounds.
        let (rounds, rows) = if !quick && !"spark_job".starts_with(only) { (7, 1000) } else { (rounds, rows) };
        figures.extend(compare(&home, rounds, rows)?);
    }
    if "jni_soak".starts_with(only) {
        figures.push(soak(&home, if quick { 10_000 } else { 1_000_000 })?);
    }
    figures.retain(|figure| figure.name.starts_with(only));
    Ok(figures)
}

/// A program that can join the cluster, and that listens on loopback only.
fn command(program: impl AsRef<Path>, cluster: &Cluster) -> Outcome<Command> {
    let library = Path::new(tasks::mesos()?.get_program()).with_file_name("libmesos.so");
    if !library.exists() {
        return Err(format!("{} is missing; build it with cargo build -p libmesos", library.display()).into());
    }
    let mut command = Command::new(program.as_ref());
    command.current_dir(cluster.path("")).env("MESOS_NATIVE_JAVA_LIBRARY", library);
    command.env("MESOS_CLUSTER_KEY", cluster.path("key")).env("SPARK_LOCAL_IP", "127.0.0.1");
    Ok(command)
}

/// Runs a program that writes two numbers to the file in its last argument.
fn measure(command: &mut Command, cluster: &Cluster) -> Outcome<(f64, f64)> {
    let output = command.arg(cluster.path("result")).output()?;
    if !output.status.success() {
        return Err(format!("{command:?} has failed:\n{}", String::from_utf8_lossy(&output.stderr)).into());
    }
    let text = fs::read_to_string(cluster.path("result"))?;
    let (first, second) = text.trim().split_once(' ').ok_or("the result lacks a number")?;
    Ok((first.trim().parse()?, second.trim().parse()?))
}

fn compare(home: &Path, rounds: usize, rows: u64) -> Outcome<[Figure; 2]> {
    let cluster = Cluster::start(1)?;
    let mut daemons = start_agents(&cluster)?;
    let standalone = start_standalone(home, &cluster, &mut daemons)?;
    fs::write(cluster.path("job.py"), include_str!("spark/job.py"))?;

    let masters = [format!("mesos://{}", cluster.list()), standalone];
    let (mut starts, mut jobs) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for round in 0..rounds * 2 {
        let side = round % 2;
        let mut submit = command(home.join("bin/spark-submit"), &cluster)?;
        submit.args(["--master", &masters[side], "--executor-memory", "1g", "--conf", "spark.executor.cores=1"]);
        submit.args(["--conf", "spark.executorEnv.SPARK_LOCAL_IP=127.0.0.1"]);
        submit.args(["job.py", &EXECUTORS.to_string(), &rows.to_string()]);
        let begun = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
        let (registered, job) = measure(&mut submit, &cluster)?;
        starts[side].push(registered - begun);
        jobs[side].push(job);
        // The executors of one side must have exited before the other starts.
        sleep(secs(3));
    }
    let figure = |name, [ours, theirs]: [Vec<f64>; 2], goal| {
        Figure::new(name, median(ours), "s").beside("standalone", median(theirs)).goal(Goal::WithinPeer(goal))
    };
    Ok([figure("spark_start", starts, 1.0), figure("spark_job", jobs, 1.1)])
}

fn start_agents(cluster: &Cluster) -> Outcome<Vec<Process>> {
    let start = |number| {
        let (port, work_dir) = (format!("--port={}", ports::free()), format!("--work_dir=agent{number}"));
        cluster.spawn(
            "agent",
            &[
                "--ip=127.0.0.1",
                "--no-keep_tasks",
                &port,
                &work_dir,
                "--resources=cpus:1;mem:2048",
                "--master",
                cluster.list(),
            ],
        )
    };
    let agents = (0..EXECUTORS).map(start).collect::<Outcome<_>>()?;
    let active = || cluster.get(0, "/metrics/snapshot")?["master/slaves_active"].as_f64();
    wait_for("the agents", || (active()? == EXECUTORS as f64).then_some(()))?;
    Ok(agents)
}

/// Returns the master's URL.
fn start_standalone(home: &Path, cluster: &Cluster, daemons: &mut Vec<Process>) -> Outcome<String> {
    let mut start = |class: &str, arguments: &[&str]| -> Outcome<()> {
        let ui = ports::free();
        let mut daemon = command(home.join("bin/spark-class"), cluster)?;
        daemon.arg(format!("org.apache.spark.deploy.{class}")).args([
            "--host",
            "127.0.0.1",
            "--webui-port",
            &ui.to_string(),
        ]);
        daemons.push(Process::spawn(daemon.args(arguments))?);
        wait_for("Spark's daemon", || TcpStream::connect(("127.0.0.1", ui)).ok()).map(drop)
    };
    let port = ports::free().to_string();
    let url = format!("spark://127.0.0.1:{port}");
    start("master.Master", &["--port", &port])?;
    for number in 0..EXECUTORS {
        let directory = cluster.path(&format!("worker{number}"));
        start("worker.Worker", &["--cores", "1", "--memory", "2g", "--work-dir", &directory.to_string_lossy(), &url])?;
    }
    // A worker registers after it has opened its web UI.
    sleep(secs(5));
    Ok(url)
}

fn soak(home: &Path, offers: u64) -> Outcome<Figure> {
    let cluster = Cluster::start_with(1, vec!["--allocation_interval=20ms".into()])?;
    wait_for("the master", || cluster.get(0, "/master/slaves"))?;
    let _agents = stub_agent::start(&cluster, SOAK_AGENTS, "cpus:4;mem:8192;ports:[31000-32000]")?;
    let class_path = format!("{}/jars/*:.", home.display());
    fs::write(cluster.path("Soak.java"), include_str!("spark/Soak.java"))?;
    let mut javac = command("javac", &cluster)?;
    Process::spawn(javac.args(["-Xlint:all,-path", "-Werror", "-proc:none", "-cp", &class_path, "Soak.java"]))?.succeed()?;

    // The heap is resident from the start, so any growth is native memory. A leak of objects would exhaust the heap.
    let mut java = command("java", &cluster)?;
    java.args([
        "-Xms32m",
        "-Xmx32m",
        "-XX:+AlwaysPreTouch",
        "-cp",
        &class_path,
        "Soak",
        cluster.list(),
        &offers.to_string(),
    ]);
    let (early, late) = measure(&mut java, &cluster)?;
    Ok(Figure::new("jni_soak", late / 1e3, "MB").beside("after a tenth", early / 1e3).goal(Goal::WithinPeer(1.1)))
}
