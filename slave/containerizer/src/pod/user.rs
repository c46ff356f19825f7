//! The user and the groups of a pod's container.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use libprocess::os::process::Account;
use nix::unistd::{Gid, Group};

use super::Options;
use crate::{
    dir::{Dir, fd_path},
    isolator::refuse,
};

const USER_FILE_MAX: u64 = 1 << 20;

/// `authorized` is the user that the masters have approved, and `current` the one that it would have without the options.
pub(crate) fn choose(
    options: &Options,
    authorized: &Account,
    current: Account,
    of_image: Option<&Account>,
    rootfs: &Path,
) -> io::Result<Account> {
    let mut user = match (options.uid, of_image) {
        (Some(uid), _) if uid == authorized.uid && uid == current.uid => current,
        (Some(uid), _) if authorized.uid != 0 => {
            return refuse(format!(
                "{} has the uid {} on this agent, not {uid}; map a user with that uid, and create the pod again",
                authorized.name, authorized.uid
            ));
        }
        (Some(uid), _) => look_up(uid, rootfs)?,
        (None, Some(of_image)) if options.non_root && current.uid == 0 => of_image.clone(),
        (None, _) => current,
    };
    if options.non_root && user.uid == 0 {
        return refuse("the container has runAsNonRoot, and its image runs as root; set runAsUser");
    }
    if let Some(gid) = options.gid {
        let replaced = std::mem::replace(&mut user.gid, gid);
        user.groups.retain(|group| *group != replaced);
    }
    for gid in options.gid.iter().chain(&options.fs_group).chain(&options.groups) {
        require_group(authorized, *gid)?;
        if !user.groups.contains(gid) {
            user.groups.push(*gid);
        }
    }
    Ok(user)
}

/// A container could leave a setgid program in its sandbox, so it gets no group of the host that its user lacks.
fn require_group(user: &Account, gid: u32) -> io::Result<()> {
    if user.uid == 0 || user.gid == gid || user.groups.contains(&gid) {
        return Ok(());
    }
    match Group::from_gid(Gid::from_raw(gid))? {
        None => Ok(()),
        Some(group) => refuse(format!(
            "the gid {gid} is the agent's group {}, and {} is not a member; choose a gid that the agent does not use",
            group.name, user.name
        )),
    }
}

fn look_up(uid: u32, rootfs: &Path) -> io::Result<Account> {
    let root = Dir::root(rootfs)?;
    let read = |path: &str| match root.find(Path::new(path)) {
        Ok(file) if file.metadata()?.is_file() => io::read_to_string(File::open(fd_path(&file))?.take(USER_FILE_MAX)),
        _ => Ok(String::new()),
    };
    let found = mesos_images::resolve_user(&uid.to_string(), &read("etc/passwd")?, &read("etc/group")?);
    let found = found.filter(|user| user.uid == uid);
    found.map_or_else(|| refuse(format!("the image's /etc/passwd has an invalid entry for the uid {uid}")), Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_give_no_more_than_the_user_has() {
        let web = mesos_images::resolve_user("4001:4002", "", "").unwrap();
        let groups = |options: &str| {
            let chosen = choose(&serde_json::from_str(options).unwrap(), &web, web.clone(), None, Path::new("/"));
            chosen.ok().map(|user| user.groups)
        };
        assert_eq!(groups(r#"{"gid":4000003,"fs_group":4000004}"#), Some(vec![4_000_003, 4_000_004]));
        for refused in [r#"{"uid":0}"#, r#"{"uid":7}"#, r#"{"gid":0}"#, r#"{"fs_group":0}"#, r#"{"groups":[0]}"#] {
            assert_eq!(groups(refused), None, "{refused}");
        }
    }
}
