//! `cgroups/devices`: denies all devices except the standard ones and `--allowed_devices`.

use std::{
    fmt,
    fs::{self, File},
    io,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use serde::Deserialize;

use super::{Container, Isolator, refuse};
use crate::{
    cgroup::Cgroup,
    flags::ContainerFlags,
    plan::{Allocation, Kind},
    record::cannot,
    sys::{self, Instruction},
};

// The values of `struct bpf_cgroup_dev_ctx`.
const BLOCK: i32 = 1;
const CHARACTER: i32 = 2;
const MKNOD: i32 = 1;
const READ: i32 = 2;
const WRITE: i32 = 4;

/// null, zero, full, random, urandom, tty0, tty1, tty, console, ptmx and tun.
const STANDARD: [(i32, i32); 11] =
    [(1, 3), (1, 5), (1, 7), (1, 8), (1, 9), (4, 0), (4, 1), (5, 0), (5, 1), (5, 2), (10, 200)];
const PTS_MAJOR: i32 = 136;

/// A missing number matches all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    kind: i32,
    major: Option<i32>,
    minor: Option<i32>,
    access: i32,
}

impl Rule {
    /// Allows the device of a node of the host.
    pub(crate) fn for_node(path: &Path, read: bool, write: bool) -> io::Result<Rule> {
        let node = fs::metadata(path).map_err(cannot("find the device", path))?;
        let kind = match node.file_type() {
            kind if kind.is_block_device() => BLOCK,
            kind if kind.is_char_device() => CHARACTER,
            _ => return refuse(format!("{} is not a device", path.display())),
        };
        let [major, minor] = [libc::major(node.rdev()), libc::minor(node.rdev())].map(|number| Some(number as i32));
        let access = if read { READ } else { 0 } | if write { WRITE } else { 0 } | MKNOD;
        Ok(Rule { kind, major, minor, access })
    }
}

/// The syntax of `devices.allow`.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor] = [self.major, self.minor].map(|number| number.map_or("*".into(), |number| number.to_string()));
        let letters = [(READ, 'r'), (WRITE, 'w'), (MKNOD, 'm')].into_iter().filter(|(bit, _)| self.access & bit != 0);
        let access: String = letters.map(|(_, letter)| letter).collect();
        write!(f, "{} {major}:{minor} {access}", if self.kind == BLOCK { 'b' } else { 'c' })
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct AllowedDevices {
    pub(super) paths: Vec<PathBuf>,
    rules: Vec<Rule>,
}

impl AllowedDevices {
    pub(crate) fn parse(json: &str) -> Result<AllowedDevices, String> {
        #[derive(Deserialize)]
        struct List {
            allowed_devices: Vec<serde_json::Value>,
        }
        let mut devices = AllowedDevices::default();
        for entry in serde_json::from_str::<List>(json).map_err(|error| error.to_string())?.allowed_devices {
            let path = entry["device"]["path"].as_str().ok_or("each entry needs device.path")?;
            let allows = |name: &str| entry["access"][name] == true;
            let rule = Rule::for_node(Path::new(path), allows("read"), allows("write"));
            devices.rules.push(rule.map_err(|error| error.to_string())?);
            devices.paths.push(path.into());
        }
        Ok(devices)
    }
}

pub(super) struct Devices;

impl Isolator for Devices {
    fn controllers(&self) -> &'static [&'static str] {
        &["devices"]
    }

    fn update(&self, container: &Container, previous: Option<&Allocation>) -> io::Result<()> {
        // Nested cgroups inherit the rules.
        let is_new = previous.is_none() && container.layout.kind != Kind::Nested;
        let Some(cgroup) = container.layout.own_cgroup().filter(|_| is_new) else { return Ok(()) };
        let rules = standard_rules(container.flags);
        if cgroup.unified {
            return set_filter(cgroup, &rules);
        }
        cgroup.set("devices.deny", "a")?;
        rules.iter().try_for_each(|rule| cgroup.set("devices.allow", rule))
    }
}

fn standard_rules(flags: &ContainerFlags) -> Vec<Rule> {
    let open = |major, minor| Rule { kind: CHARACTER, major: Some(major), minor, access: READ | WRITE | MKNOD };
    let mut rules = vec![open(PTS_MAJOR, None)];
    rules.extend(STANDARD.map(|(major, minor)| open(major, Some(minor))));
    rules.extend([BLOCK, CHARACTER].map(|kind| Rule { kind, major: None, minor: None, access: MKNOD }));
    rules.extend(flags.allowed_devices.iter().flat_map(|devices| &devices.rules));
    rules
}

fn set_filter(cgroup: &Cgroup, rules: &[Rule]) -> io::Result<()> {
    let directory = cgroup.directory("");
    let attached = sys::replace_device_filter(&File::open(&directory)?, &compile(rules));
    attached.map_err(cannot("attach the eBPF device filter to", &directory))
}

/// Of all `assignable` devices, leaves a cgroup the `granted` ones.
pub(crate) fn assign(cgroup: &Cgroup, flags: &ContainerFlags, granted: &[Rule], assignable: &[Rule]) -> io::Result<()> {
    if cgroup.unified {
        return set_filter(cgroup, &[&standard_rules(flags), granted].concat());
    }
    assignable.iter().filter(|rule| !granted.contains(rule)).try_for_each(|rule| cgroup.set("devices.deny", rule))?;
    // A denial reaches existing descendants, but a grant does not. Nested containers copy the rules of `mesos`.
    let nested = Some(cgroup.child("mesos")).filter(|nested| nested.directory("devices").exists());
    for cgroup in [cgroup].into_iter().chain(&nested) {
        granted.iter().try_for_each(|rule| cgroup.set("devices.allow", rule))?;
    }
    Ok(())
}

/// An eBPF program that returns 1 if any rule allows the access.
fn compile(rules: &[Rule]) -> Vec<Instruction> {
    let load = |offset| Instruction(0x61, 0x12, offset, 0); // r2 = the word at r1 + offset
    let and = |mask| Instruction(0x54, 0x02, 0, mask); // r2 &= mask
    let skip_unless = |value, count: usize| Instruction(0x55, 0x02, count as i16, value); // jump if r2 != value
    let exit = |verdict| [Instruction(0xb7, 0, 0, verdict), Instruction(0x95, 0, 0, 0)];
    let mut program = Vec::new();
    for rule in rules {
        // Offset, mask and value. The first word has the access in its upper half and the kind in its lower.
        let mut tests = vec![(0, !(rule.access << 16), rule.kind)];
        tests.extend(rule.major.map(|major| (4, -1, major)));
        tests.extend(rule.minor.map(|minor| (8, -1, minor)));
        while let Some((offset, mask, value)) = tests.pop() {
            program.extend([load(offset), and(mask), skip_unless(value, 3 * tests.len() + 2)]);
        }
        program.extend(exit(1));
    }
    program.extend(exit(0));
    program
}
