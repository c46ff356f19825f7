//! Refuses a program that the agents cannot run, because of their processor or their C library.

use std::{fs::File, os::unix::fs::FileExt, path::Path};

use elf::{ElfStream, abi, endian::AnyEndian, gnu_symver::VerNeedIterator, string_table::StringTable};
use mesos_client::{
    failure::Failure,
    remote::{Remote, all},
    table::printable,
};
use serde::Deserialize;

use crate::stack::Service;

const MAX_ASKED_AGENTS: usize = 100;
/// The first bytes of their programs.
const OTHER_SYSTEMS: [([u8; 4], &str); 3] =
    [(*b"\xcf\xfa\xed\xfe", "macOS"), (*b"\xca\xfe\xba\xbe", "macOS"), (*b"MZ\x90\0", "Windows")];

/// What a program needs, or what an agent's `/version` reports.
#[derive(Debug, Deserialize)]
struct Platform {
    architecture: String,
    glibc: Option<String>,
}

impl Platform {
    /// `None` for a script, or if it cannot be told.
    fn of_program(path: &Path) -> Option<Platform> {
        let file = File::open(path).ok()?;
        let mut magic = [0; 4];
        file.read_exact_at(&mut magic, 0).ok()?;
        if let Some((_, system)) = OTHER_SYSTEMS.iter().find(|(known, _)| *known == magic) {
            return Some(Platform { architecture: (*system).to_owned(), glibc: None });
        }
        let mut program = ElfStream::<AnyEndian, _>::open_stream(file).ok()?;
        let architecture = match program.ehdr.e_machine {
            abi::EM_X86_64 => "x86_64",
            abi::EM_AARCH64 => "aarch64",
            abi::EM_PPC64 => "powerpc64",
            abi::EM_RISCV => "riscv64",
            abi::EM_S390 => "s390x",
            _ => return None,
        };
        Some(Platform { architecture: architecture.to_owned(), glibc: needed_glibc(&mut program) })
    }

    /// Why an agent cannot run this program, and the remedy.
    fn obstacle(&self, host: &str, agent: &Platform) -> Option<String> {
        let theirs = &agent.architecture;
        let cause = match (&self.glibc, &agent.glibc) {
            _ if self.architecture != *theirs => format!("it is built for {}, and {host} has {theirs}", self.architecture),
            (Some(needed), Some(found)) if numbers(needed) > numbers(found) => {
                format!("it needs glibc {needed}, and {host} has {found}")
            }
            _ => return None,
        };
        Some(format!("{cause}; build it on such a host, or in a container with that host's processor and distribution"))
    }
}

/// The newest version that the program needs of the host's glibc.
fn needed_glibc(program: &mut ElfStream<AnyEndian, File>) -> Option<String> {
    let mut section = |name: &str| {
        let header = *program.section_header_by_name(name).ok()??;
        Some((header, program.section_data(&header).ok()?.0.to_vec()))
    };
    let (_, loader) = section(".interp")?;
    let (_, names) = section(".dynstr")?;
    let (header, needs) = section(".gnu.version_r")?;
    // With another loader, as under Nix, it brings its own library.
    if !loader.starts_with(b"/lib") {
        return None;
    }
    let names = StringTable::new(&names);
    let libraries = VerNeedIterator::new(program.ehdr.endianness, program.ehdr.class, header.sh_info.into(), 0, &needs);
    let required = libraries.flat_map(|(_, versions)| versions).filter(|version| version.vna_flags & abi::VER_FLG_WEAK == 0);
    let versions = required.filter_map(|version| names.get(version.vna_name as usize).ok()?.strip_prefix("GLIBC_"));
    versions.max_by_key(|version| numbers(version)).map(str::to_owned)
}

fn numbers(version: &str) -> Vec<u32> {
    version.split('.').map_while(|number| number.parse().ok()).collect()
}

/// The file in the sandbox that a shell command starts first.
fn started_program(command: &str) -> Option<&str> {
    let word = command.split_whitespace().find(|word| !["exec", "env"].contains(word) && !word.contains('='))?;
    let (directory, name) = word.split_once('/')?;
    let is_sandbox = [".", "MESOS_SANDBOX", "PWD"].contains(&directory.trim_matches(['"', '\'', '$', '{', '}']));
    is_sandbox.then(|| name.trim_matches(['"', '\'', ';']))
}

/// Checks one of a service's uploads, if its command starts with that file.
pub(super) async fn check(cluster: &Remote, service: &Service, file: &Path) -> Result<(), Failure> {
    let name = service.command.as_ref().and_then(|command| started_program(&command.0)).filter(|name| file.ends_with(name));
    let Some(name) = name else { return Ok(()) };
    let Some(mut needs) = Platform::of_program(file) else { return Ok(()) };
    if service.image.is_some() {
        needs.glibc = None;
    }
    // The scheduler may be reachable without the masters' list.
    let Ok(agents) = cluster.agents().await else { return Ok(()) };
    let active = Vec::from_iter(agents.registered.iter().filter(|agent| agent.active));
    // An agent that does not tell counts as able.
    let requests = active.iter().take(MAX_ASKED_AGENTS).map(async |agent| {
        let platform: Platform = cluster.read(agent.address?, "/version").await.ok()?;
        needs.obstacle(&agent.hostname, &platform)
    });
    let obstacles = Vec::from_iter(all(requests).await.into_iter().flatten());
    let Some(first) = obstacles.first() else { return Ok(()) };
    let message = printable(&format!("{} of {} agents cannot run {name}: {first}", obstacles.len(), active.len()));
    if obstacles.len() == active.len() {
        return Err(Failure::new(message));
    }
    if service.placement.constraints.is_empty() {
        eprintln!("warning: {message}; or avoid those agents with `placement.constraints`");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_is_found_behind_variables_and_quotes() {
        for command in ["./a", "A=b exec \"./a\" x", "exec env A=b ${MESOS_SANDBOX}/a"] {
            assert_eq!(started_program(command), Some("a"));
        }
        assert_eq!(started_program("qemu-aarch64 ./a"), None);
    }

    #[test]
    fn older_c_library_is_an_obstacle() {
        let program = Platform::of_program(Path::new("/bin/sh")).unwrap();
        let agent =
            |glibc: &str| Platform { architecture: std::env::consts::ARCH.to_owned(), glibc: Some(glibc.to_owned()) };
        assert!(program.obstacle("old", &agent("2.9")).unwrap().starts_with("it needs glibc 2."));
        assert_eq!(program.obstacle("new", &agent("2.100")), None);
        assert!(Platform::of_program(Path::new("Cargo.toml")).is_none());
    }
}
