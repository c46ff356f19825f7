//! Runs conda's client and Maven, in a temporary home directory with copies of the agent's configuration for them.

use std::{
    collections::{BTreeMap, VecDeque},
    env,
    ffi::OsString,
    fs,
    io::{self, BufRead, BufReader},
    path::{Path, PathBuf},
};

use libprocess::{
    os::{
        blocking,
        process::{Account, Launch, Output, Signal, describe_status},
    },
    proxy::{InvalidProxy, ProxySettings},
};

use super::Request;
use crate::progress;
use mesos_os::context;

const MAVEN: &str = "maven=3.9";
const COPY_DEPENDENCIES: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";
/// The Maven of a distribution reads this file, but that of conda-forge must be told to.
const MAVEN_SETTINGS: &str = "/etc/maven/settings.xml";

/// The clients' configuration in a home directory.
const HOME_FILES: [&str; 8] = [
    ".condarc",
    ".mambarc",
    ".conda/.condarc",
    ".conda/condarc",
    ".config/conda/.condarc",
    ".config/conda/condarc",
    ".m2/settings.xml",
    ".m2/settings-security.xml",
];

/// Variables that name a file, which the installer's user may be unable to read.
const FILE_VARIABLES: [&str; 5] = ["CONDARC", "MAMBARC", "SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"];

/// The lines of a client's output that an error quotes.
const ERROR_LINES: usize = 5;

/// Whether the clients get this variable of the agent.
pub(super) fn is_setting(name: &str) -> bool {
    ["HOME", "PATH", "LANG", "SSL_CERT_DIR", "MAVEN_OPTS", "MAVEN_ARGS"].contains(&name)
        || FILE_VARIABLES.contains(&name)
        || name.to_lowercase().ends_with("_proxy")
        || name.starts_with("MAMBA_")
        || (name.starts_with("CONDA_") && !name.starts_with("CONDA_PREFIX"))
}

pub(super) fn java_home(prefix: &Path) -> Option<PathBuf> {
    [prefix.join("lib/jvm"), prefix.to_owned()].into_iter().find(|home| home.join("bin/java").exists())
}

pub(super) struct Clients<'a> {
    request: &'a Request,
    conda: PathBuf,
    prefix: PathBuf,
    home: PathBuf,
    user: Option<Account>,
    environment: BTreeMap<OsString, OsString>,
    has_certificates: bool,
}

/// Returns whether `source` exists.
fn copy(source: &Path, target: &Path) -> io::Result<bool> {
    if !source.is_file() {
        return Ok(false);
    }
    if let Some(directory) = target.parent() {
        fs::create_dir_all(directory)?;
    }
    fs::copy(source, target).map_err(context(format!("cannot copy {}", source.display())))?;
    Ok(true)
}

impl Clients<'_> {
    /// Writes everything that the clients read into `home`.
    pub(super) fn prepare(
        request: &Request,
        mut conda: PathBuf,
        prefix: PathBuf,
        home: PathBuf,
        user: Option<Account>,
    ) -> io::Result<Clients<'_>> {
        if let Some(own_home) = env::home_dir() {
            for name in HOME_FILES {
                copy(&own_home.join(name), &home.join(name))?;
            }
        }
        copy(Path::new(MAVEN_SETTINGS), &home.join("global-settings.xml"))?;
        let mut environment = BTreeMap::from_iter(env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_setting)));
        for name in FILE_VARIABLES {
            let Some(source) = env::var_os(name).map(PathBuf::from) else { continue };
            let target = home.join(name).join(source.file_name().unwrap_or_default());
            if copy(&source, &target)? {
                environment.insert(name.into(), target.into());
            }
        }
        for (name, directory) in
            [("HOME", ""), ("TMPDIR", ""), ("MAMBA_ROOT_PREFIX", "mamba"), ("CONDA_PKGS_DIRS", "packages")]
        {
            environment.insert(name.into(), home.join(directory).into());
        }
        // It is a single file, and its own installer puts it into root's home directory.
        if user.is_some() && conda.ends_with("micromamba") {
            let reachable = home.join("bin/micromamba");
            copy(&conda, &reachable)?;
            conda = reachable;
        }
        let certificates = rustls_native_certs::load_native_certs().certs;
        fs::write(home.join("ca.der"), Vec::from_iter(certificates.iter().flat_map(|der| der.iter().copied())))?;
        fs::write(home.join("TrustStore.java"), include_str!("TrustStore.java"))?;
        fs::write(home.join("pom.xml"), pom(&request.maven))?;
        Ok(Clients { request, conda, prefix, home, user, environment, has_certificates: !certificates.is_empty() })
    }

    pub(super) fn install(&self) -> io::Result<()> {
        let create = ["create", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix"];
        let create = self.launch(&self.conda).args(create).arg(&self.prefix).args(&self.request.conda);
        if self.request.maven.is_empty() {
            return self.run("conda-forge", create);
        }
        self.run("conda-forge", create.arg(MAVEN))?;
        self.copy_jars()
    }

    fn copy_jars(&self) -> io::Result<()> {
        let tool = |name: &str| self.launch(&self.prefix.join("bin").join(name));
        // Maven splits these at spaces, so the paths are relative.
        let mut options = vec!["-XX:TieredStopAtLevel=1 -XX:-UsePerfData -Duser.home=.".to_owned()];
        if self.has_certificates {
            self.run("Maven", tool("javac").args(["-J-XX:-UsePerfData", "TrustStore.java"]))?;
            self.run("Maven", tool("java").args(["-XX:-UsePerfData", "-cp", ".", "TrustStore", "ca.der", "ca.jks"]))?;
            options.push("-Djavax.net.ssl.trustStore=ca.jks".to_owned());
        }
        options.extend(proxy_properties(&ProxySettings::from_env()).map_err(io::Error::other)?);
        options.extend(env::var("MAVEN_OPTS"));
        let mut maven = tool("mvn")
            .env("JAVA_HOME", java_home(&self.prefix).unwrap_or_default())
            .env("MAVEN_OPTS", options.join(" "))
            .args(["--batch-mode", "--ignore-transitive-repositories", COPY_DEPENDENCIES, "-DincludeScope=runtime"])
            .arg(format!("-Dmaven.repo.local={}/repository", self.home.display()))
            .arg(format!("-DoutputDirectory={}/jars", self.prefix.display()));
        if self.home.join("global-settings.xml").exists() {
            maven = maven.args(["--global-settings", "global-settings.xml"]);
        }
        self.run("Maven", maven)
    }

    fn launch(&self, program: &Path) -> Launch {
        let launch = Launch::new(program).envs(&self.environment).dir(&self.home);
        let launch = launch.same_session().dies_with_parent(Signal::SIGKILL);
        match &self.user {
            Some(user) => launch.user(user.clone()),
            None => launch,
        }
    }

    fn run(&self, source: &str, launch: Launch) -> io::Result<()> {
        let report = |step: &str| progress::report(&format!("installing {}: {source}: {step}", self.request.summary()));
        report("resolving");
        let (output, input) = io::pipe()?;
        let launch = launch.stdout(Output::Descriptor(input.try_clone()?.into())).stderr(Output::Descriptor(input.into()));
        let child =
            launch.spawn().map_err(context("cannot start the package manager; install it where all users can run it"))?;
        let mut transcript = Transcript::default();
        for line in BufReader::new(output).split(b'\n') {
            if let Some(step) = transcript.read(&String::from_utf8_lossy(&line?)) {
                report(&step);
            }
        }
        let status = blocking::wait(child.wait())?;
        if status.success() {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "check the version, and that the agent reaches {source} or a mirror; the client {}: {}",
            describe_status(status),
            transcript.cause()
        )))
    }
}

/// What matters in a client's output.
#[derive(Default)]
pub(super) struct Transcript {
    downloads: u32,
    last_lines: VecDeque<String>,
    /// Maven follows its first error with general advice.
    maven_error: Option<String>,
}

impl Transcript {
    /// Returns the progress that a line shows.
    pub(super) fn read(&mut self, line: &str) -> Option<String> {
        // The address of a mirror may hold a password or a token.
        let words = line.split_whitespace().map(|word| if word.contains("://") { "URL" } else { word });
        let line = format!("{:.400}", Vec::from_iter(words).join(" "));
        if line.is_empty() {
            return None;
        }
        if self.last_lines.len() == ERROR_LINES {
            self.last_lines.pop_front();
        }
        self.last_lines.push_back(line.clone());
        if let Some(error) = line.strip_prefix("[ERROR] ") {
            self.maven_error.get_or_insert_with(|| error.to_owned());
        }
        if line.starts_with("[INFO] Downloaded from") {
            self.downloads += 1;
            return Some(format!("{} files downloaded", self.downloads));
        }
        if let Some(size) = line.strip_prefix("Total download: ") {
            return Some(format!("downloading {size}"));
        }
        line.strip_prefix("Linking ").map(|package| format!("linking {package}"))
    }

    pub(super) fn cause(self) -> String {
        self.maven_error.unwrap_or_else(|| Vec::from(self.last_lines).join(" "))
    }
}

/// Java ignores the proxy variables.
pub(super) fn proxy_properties(settings: &ProxySettings) -> Result<Vec<String>, InvalidProxy> {
    let mut properties = Vec::new();
    for scheme in ["http", "https"] {
        // These properties cannot name a SOCKS proxy.
        if let Some(proxy) = settings.for_scheme(scheme)?
            && matches!(proxy.uri().scheme_str(), Some("http" | "https"))
        {
            properties.push(format!("-D{scheme}.proxyHost={} -D{scheme}.proxyPort={}", proxy.host(), proxy.port()));
        }
    }
    if !properties.is_empty() {
        let patterns = Vec::from_iter(settings.exceptions().iter().map(|host| format!("{host}|*.{host}"))).join("|");
        properties.push(format!("-Dhttp.nonProxyHosts={patterns} -Daether.connector.http.useSystemProperties=true"));
    }
    Ok(properties)
}

fn pom(artifacts: &[String]) -> String {
    let mut dependencies = String::new();
    for artifact in artifacts {
        dependencies += "<dependency>";
        for (element, value) in ["groupId", "artifactId", "version", "type", "classifier"].iter().zip(artifact.split(':')) {
            dependencies += &format!("<{element}>{value}</{element}>");
        }
        dependencies += "</dependency>\n";
    }
    format!(
        "<project><modelVersion>4.0.0</modelVersion><groupId>mesos</groupId><artifactId>program</artifactId>\
         <version>1</version><dependencies>\n{dependencies}</dependencies></project>\n"
    )
}
