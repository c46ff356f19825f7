//! `linux/seccomp`: system call filters from profiles in Docker's format.

use std::{collections::BTreeMap, env::consts::ARCH, fs, io};

use mesos_protocol::container::Seccomp;
use parking_lot::Mutex;
use seccompiler::{TargetArch, sock_filter};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Isolator, NewContainer, capabilities::CapabilitySet, refuse};
use crate::{flags::ContainerFlags, plan::Plan, record::cannot};

/// A classic BPF program: opcode, the two jump offsets, and operand.
pub(crate) type Filter = Vec<(u16, u8, u8, u32)>;

/// Fails the calls of the x32 ABI, whose other numbers would pass a deny list.
const DENY_X32: [(u16, u8, u8, u32); 3] =
    [(0x20, 0, 0, 0), (0x35, 0, 1, 0x4000_0000), (0x06, 0, 0, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32)];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    default_action: String,
    default_errno_ret: Option<i32>,
    syscalls: Option<Vec<Rule>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    name: Option<String>,
    names: Option<Vec<String>>,
    action: String,
    errno_ret: Option<i32>,
    args: Option<Vec<Argument>>,
    #[serde(default)]
    includes: Condition,
    #[serde(default)]
    excludes: Condition,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Argument {
    index: u8,
    value: u64,
    #[serde(default)]
    value_two: u64,
    op: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    arches: Vec<String>,
    caps: Vec<String>,
}

impl Rule {
    fn applies(&self, capabilities: CapabilitySet) -> bool {
        let held = |name: &String| name.parse().is_ok_and(|capability| capabilities.contains(capability));
        let native =
            |name: &String| name == ARCH || matches!((name.as_str(), ARCH), ("amd64", "x86_64") | ("arm64", "aarch64"));
        let Rule { includes, excludes, .. } = self;
        (includes.arches.is_empty() || includes.arches.iter().any(native))
            && includes.caps.iter().all(held)
            && !excludes.arches.iter().any(native)
            && !excludes.caps.iter().any(held)
    }
}

impl Argument {
    fn translate(&self) -> Value {
        let (op, value) = match self.op.trim_start_matches("SCMP_CMP_") {
            "MASKED_EQ" => (json!({ "masked_eq": self.value }), self.value_two),
            op => (json!(op.to_lowercase()), self.value),
        };
        json!({ "index": self.index, "type": "qword", "op": op, "val": value })
    }
}

pub(super) struct SeccompIsolator;

impl Isolator for SeccompIsolator {
    fn check(&self, flags: &ContainerFlags) -> io::Result<()> {
        if !flags.seccomp_config_dir.as_ref().is_some_and(|directory| directory.is_dir()) {
            return refuse("linux/seccomp needs --seccomp_config_dir, an existing directory of profiles");
        }
        flags.seccomp_profile_name.iter().try_for_each(|name| load(flags, name, CapabilitySet::ALL).map(drop))
    }

    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        let name = match (new.linux().and_then(|linux| linux.seccomp.as_ref()), &new.flags.seccomp_profile_name) {
            (Some(Seccomp::Profile(name)), _) | (None, Some(name)) => name,
            _ => return Ok(()),
        };
        let capabilities = match plan.capabilities {
            Some(capabilities) => capabilities.effective,
            None if plan.layout.is_unprivileged() => CapabilitySet::default(),
            None => CapabilitySet::ALL,
        };
        plan.seccomp = load(new.flags, name, capabilities)?;
        Ok(())
    }
}

fn load(flags: &ContainerFlags, name: &str, capabilities: CapabilitySet) -> io::Result<Vec<Filter>> {
    if name.split('/').any(|part| part.is_empty() || part == "..") {
        return refuse(format!("the seccomp profile {name:?} must be a file below --seccomp_config_dir"));
    }
    let path = flags.seccomp_config_dir.clone().unwrap_or_default().join(name);
    let filters = fs::read(&path).and_then(|json| translate(&serde_json::from_slice(&json)?, capabilities));
    filters.map_err(cannot("load the seccomp profile", &path))
}

/// The compiler takes one action per filter, so a profile becomes a stack of them. The kernel applies the strictest result.
fn translate(profile: &Profile, capabilities: CapabilitySet) -> io::Result<Vec<Filter>> {
    let (default, allow) = (action(&profile.default_action, profile.default_errno_ret)?, json!("allow"));
    let mut by_action: BTreeMap<String, (Value, Vec<Value>)> = BTreeMap::new();
    for rule in profile.syscalls.iter().flatten().filter(|rule| rule.applies(capabilities)) {
        let action = action(&rule.action, rule.errno_ret)?;
        let args: Vec<_> = rule.args.iter().flatten().map(Argument::translate).collect();
        let args = (!args.is_empty()).then_some(args);
        let names = rule.names.iter().flatten().chain(&rule.name).filter(|name| exists(name));
        let calls = &mut by_action.entry(action.to_string()).or_insert((action, Vec::new())).1;
        calls.extend(names.map(|name| json!({ "syscall": name, "args": args })));
    }
    by_action.remove(&default.to_string());
    let mut filters = Vec::new();
    for (action, calls) in by_action.values().filter(|(action, _)| *action != allow) {
        filters.push(compile(calls, action, &allow)?);
    }
    if default != allow {
        let listed: Vec<_> = by_action.into_values().flat_map(|(_, calls)| calls).collect();
        filters.push(compile(&listed, &allow, &default)?);
    }
    Ok(filters)
}

fn action(name: &str, errno: Option<i32>) -> io::Result<Value> {
    Ok(match name.trim_start_matches("SCMP_ACT_") {
        "ERRNO" => json!({ "errno": errno.unwrap_or(libc::EPERM) }),
        "TRACE" => json!({ "trace": errno.unwrap_or(libc::EPERM) }),
        "KILL" => json!("kill_thread"),
        plain @ ("ALLOW" | "KILL_THREAD" | "KILL_PROCESS" | "LOG" | "TRAP") => json!(plain.to_lowercase()),
        _ => return refuse(format!("the action {name:?} is not supported")),
    })
}

/// Profiles list the system calls of all architectures.
fn exists(name: &str) -> bool {
    static KNOWN: Mutex<BTreeMap<String, bool>> = Mutex::new(BTreeMap::new());
    let probe = || compile(&[json!({ "syscall": name })], &json!("allow"), &json!("trap")).is_ok();
    *KNOWN.lock().entry(name.to_owned()).or_insert_with(probe)
}

fn compile(calls: &[Value], matched: &Value, otherwise: &Value) -> io::Result<Filter> {
    // The compiler would let a rule with arguments narrow one without.
    let always = |name: &Value| calls.iter().any(|call| call["args"].is_null() && call["syscall"] == *name);
    let calls: Vec<_> = calls.iter().filter(|call| call["args"].is_null() || !always(&call["syscall"])).collect();
    let source = json!({ "main": { "match_action": matched, "mismatch_action": otherwise, "filter": calls } });
    let arch = TargetArch::try_from(ARCH).map_err(io::Error::other)?;
    let programs = seccompiler::compile_from_json(source.to_string().as_bytes(), arch).map_err(io::Error::other)?;
    Ok(DENY_X32.into_iter().chain(programs.into_values().flatten().map(|op| (op.code, op.jt, op.jf, op.k))).collect())
}

/// Installs filters in this process, which also sets `no_new_privs`.
pub(crate) fn install(filters: &[Filter]) -> io::Result<()> {
    filters.iter().try_for_each(|filter| {
        let program: Vec<_> = filter.iter().map(|&(code, jt, jf, k)| sock_filter { code, jt, jf, k }).collect();
        seccompiler::apply_filter(&program).map_err(io::Error::other)
    })
}

#[cfg(test)]
mod tests {
    use nix::{
        errno::Errno,
        unistd::{Pid, getpgid, getsid},
    };

    use super::*;

    #[test]
    fn allow_list_with_arguments_and_conditions() {
        let profile = json!({ "defaultAction": "SCMP_ACT_ERRNO", "defaultErrnoRet": libc::EDOM, "syscalls": [
            { "action": "SCMP_ACT_ALLOW",
              "names": ["exit", "futex", "munmap", "madvise", "sigaltstack", "rt_sigprocmask", "of_another_architecture"] },
            { "action": "SCMP_ACT_ALLOW", "names": ["getpgid"], "args": [{ "index": 0, "value": 0, "op": "SCMP_CMP_EQ" }] },
            { "action": "SCMP_ACT_ALLOW", "names": ["getpgid"], "includes": { "caps": ["CAP_SYS_ADMIN"] } },
            { "action": "SCMP_ACT_ERRNO", "names": ["getsid"], "errnoRet": libc::ENOSYS },
        ] });
        let profile: Profile = serde_json::from_value(profile).unwrap();
        for (capabilities, by_pid) in [(CapabilitySet::default(), Some(Errno::EDOM)), (CapabilitySet::ALL, None)] {
            let (filters, pid) = (translate(&profile, capabilities).unwrap(), Pid::this());
            let filtered = std::thread::spawn(move || {
                install(&filters).unwrap();
                [getpgid(None).err(), getpgid(Some(pid)).err(), getsid(None).err()]
            });
            assert_eq!(filtered.join().unwrap(), [None, by_pid, Some(Errno::ENOSYS)]);
        }
    }
}
