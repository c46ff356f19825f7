//! A master and a batch scheduler, used through `mesos batch` and observed through the REST API.

use std::{
    fs::{self, File},
    io::{BufWriter, Write},
    net::SocketAddr,
    path::PathBuf,
    thread::sleep,
    time::Instant,
};

use libprocess::{
    http::Request,
    os::blocking,
    time::{millis, mins},
};
use mesos_conformance::{ports, processes};
use serde_json::{Value, json};

use crate::suites::ha::daemons::{Cluster, Outcome, Process, cpu_seconds, wait_for};

/// Without the line end.
const LINE_BYTES: usize = 40;

pub(super) struct Site {
    scheduler: Process,
    address: SocketAddr,
    cluster: Cluster,
}

impl Site {
    pub(super) fn start() -> Outcome<Site> {
        let cluster = Cluster::start(1)?;
        let (scheduler, address) = start_scheduler(&cluster)?;
        let site = Site { scheduler, address, cluster };
        site.jobs()?;
        Ok(site)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.cluster.path(name)
    }

    /// The agent has one CPU for each slot, which is a job's default.
    pub(super) fn start_agent(&self, slots: u32) -> Outcome<Process> {
        self.start_agent_with(slots, &[])
    }

    pub(super) fn start_agent_with(&self, slots: u32, flags: &[&str]) -> Outcome<Process> {
        let agent = self.cluster.spawn_agent(10 * slots, flags)?;
        self.cluster.wait_for_agent(0)?;
        Ok(agent)
    }

    /// Kills the scheduler, and starts another one, which takes over when the lease has expired.
    pub(super) fn fail_over(&mut self) -> Outcome<()> {
        self.scheduler.kill();
        (self.scheduler, self.address) = start_scheduler(&self.cluster)?;
        self.jobs().map(drop)
    }

    /// Returns the seconds that `mesos batch submit --wait` takes. Fails unless all tasks have succeeded.
    pub(super) fn run_array(&self, tasks: u64, command: &str) -> Outcome<f64> {
        self.run_array_with(tasks, &[command])
    }

    pub(super) fn run_array_with(&self, tasks: u64, arguments: &[&str]) -> Outcome<f64> {
        let begun = Instant::now();
        self.submit(&[&[&format!("--array=1-{tasks}"), "--wait"], arguments].concat())?;
        let seconds = begun.elapsed().as_secs_f64();
        let job = self.newest_job()?;
        if job["state"] != "succeeded" || job["counts"]["succeeded"] != tasks {
            return Err(format!("expected {tasks} successful tasks, but the job is {job}").into());
        }
        Ok(seconds)
    }

    /// Uploads a job of distinct lines. Each task checks the length of its line, with the shell's built-in `test`.
    pub(super) fn submit_lines(&self, lines: u64) -> Outcome<()> {
        let mut file = BufWriter::new(File::create(self.path("lines"))?);
        for line in 1..=lines {
            // An odd factor keeps the numbers distinct, and scatters their digits.
            let scattered = u128::from(line).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
            writeln!(file, "{scattered:0LINE_BYTES$}")?;
        }
        file.flush()?;
        self.submit(&["--each-line=lines", &format!("test ${{#MESOS_ARRAY_LINE}} = {LINE_BYTES}")])?;
        let job = self.newest_job()?;
        if job["counts"]["total"] != lines {
            return Err(format!("expected {lines} tasks, but the job is {job}").into());
        }
        Ok(())
    }

    pub(super) fn submit_held(&self, jobs: u64) -> Outcome<()> {
        let request = Request::post("/v1/jobs", &json!({ "command": "true", "max_running": 0 }));
        for _ in 0..jobs {
            let response = blocking::wait(self.cluster.client().fetch(self.address, request.clone(), mins(1)))?;
            if response.status != 201 {
                return Err(format!("a job was refused: {}", String::from_utf8_lossy(&response.body)).into());
            }
        }
        Ok(())
    }

    /// Runs `squeue -j` or `sacct -j`.
    pub(super) fn look_up(&self, command: &str, job: u64) -> Outcome<()> {
        self.cluster.spawn("slurm", &["--master", self.cluster.list(), command, "-j", &job.to_string()])?.succeed()
    }

    /// Waits until at least this many tasks of the newest job have succeeded, and returns their number. Fails if a task fails.
    pub(super) fn wait_for_successes(&self, wanted: u64) -> Outcome<u64> {
        let (mut succeeded, mut last_progress) = (0, Instant::now());
        loop {
            let job = self.newest_job()?;
            if job["counts"]["failed"] != 0 || last_progress.elapsed() > mins(1) {
                return Err(format!("a job has failed tasks or makes no progress: {job}").into());
            }
            let count = job["counts"]["succeeded"].as_u64().unwrap_or_default();
            if count >= wanted {
                return Ok(count);
            }
            if count > succeeded {
                (succeeded, last_progress) = (count, Instant::now());
            }
            // Each request adds to the scheduler's CPU time.
            sleep(millis(250));
        }
    }

    /// The peak memory in MB of `mesos batch get`, for a job that returns one file of this size.
    pub(super) fn megabytes_to_get(&self, bytes: u64) -> Outcome<f64> {
        self.submit(&["--collect=file", &format!("truncate -s {bytes} file")])?;
        self.wait_for_successes(1)?;
        let job = self.newest_job()?["id"].to_string();
        let mut get = self.cluster.spawn("batch get", &["--master", self.cluster.list(), &job, "--to=fetched"])?;
        // `wait4` would include the size of this process. The peak reads as 0 after the exit.
        let mut peak = 0;
        while let sample @ 1.. = processes::peak_resident(get.id().cast_signed()) {
            peak = sample;
            sleep(millis(1));
        }
        get.succeed()?;
        let fetched = self.path("fetched/file").metadata()?.len();
        if fetched != bytes {
            return Err(format!("mesos batch get wrote {fetched} bytes instead of {bytes}").into());
        }
        fs::remove_dir_all(self.path("fetched"))?;
        Ok(peak as f64 / 1e6)
    }

    pub(super) fn cpu_seconds(&self) -> Outcome<f64> {
        cpu_seconds(self.scheduler.id())
    }

    pub(super) fn peak_megabytes(&self) -> f64 {
        processes::peak_resident(self.scheduler.id().cast_signed()) as f64 / 1e6
    }

    fn submit(&self, arguments: &[&str]) -> Outcome<()> {
        let mut submit = self.cluster.spawn("batch submit", &[&["--master", self.cluster.list()], arguments].concat())?;
        submit.succeed().map_err(|error| format!("mesos batch submit {}: {error}", arguments.join(" ")).into())
    }

    /// Waits for a leader.
    fn jobs(&self) -> Outcome<Vec<Value>> {
        wait_for("the batch scheduler", || self.cluster.fetch(self.address, "/v1/jobs")?["jobs"].as_array().cloned())
    }

    fn newest_job(&self) -> Outcome<Value> {
        Ok(self.jobs()?.into_iter().next().ok_or("the batch scheduler has no job")?)
    }
}

fn start_scheduler(cluster: &Cluster) -> Outcome<(Process, SocketAddr)> {
    let port = ports::free();
    let process =
        cluster.spawn("start batch", &["--ip=127.0.0.1", &format!("--port={port}"), "--master", cluster.list()])?;
    Ok((process, ([127, 0, 0, 1], port).into()))
}
