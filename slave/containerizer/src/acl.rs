//! POSIX ACLs that let single users search a directory.

use std::{collections::BTreeMap, fs, io, os::unix::fs::MetadataExt, path::Path};

use parking_lot::Mutex;

/// The kernel's encoding of an ACL: a version, and entries of a tag, permissions and an id. See acl(5).
const ACL: &str = "system.posix_acl_access";
const ACL_VERSION: u32 = 2;
const OWNER: u16 = 0x01;
const USER: u16 = 0x02;
const GROUP: u16 = 0x04;
const MASK: u16 = 0x10;
const OTHERS: u16 = 0x20;
const NO_ID: u32 = u32::MAX;
const SEARCH: u16 = 1;

/// Held from reading an ACL until it is written.
static LOCK: Mutex<()> = Mutex::new(());

/// Permissions by tag and id, which is the order that the kernel requires.
type Entries = BTreeMap<(u16, u32), u16>;

/// Lets these users, and those that were admitted before, search a directory. Only its owner can do more.
pub(crate) fn restrict_to(directory: &Path, users: impl Iterator<Item = u32>) -> io::Result<()> {
    update(directory, |entries| {
        entries.retain(|(tag, _), _| *tag == USER);
        entries.extend(users.map(|user| ((USER, user), SEARCH)));
        for (tag, permissions) in [(OWNER, 0o7), (GROUP, 0), (MASK, SEARCH), (OTHERS, 0)] {
            entries.insert((tag, NO_ID), permissions);
        }
    })
}

/// Lets a user search a directory. The other entries stay.
pub(crate) fn allow_search(directory: &Path, user: u32) -> io::Result<()> {
    let mode = fs::metadata(directory)?.mode();
    update(directory, |entries| {
        // A directory without an ACL has these in its mode.
        for (tag, shift) in [(OWNER, 6), (GROUP, 3), (MASK, 3), (OTHERS, 0)] {
            entries.entry((tag, NO_ID)).or_insert(((mode >> shift) & 0o7) as u16);
        }
        *entries.entry((USER, user)).or_default() |= SEARCH;
        *entries.entry((MASK, NO_ID)).or_default() |= SEARCH;
    })
}

fn update(directory: &Path, change: impl FnOnce(&mut Entries)) -> io::Result<()> {
    let _lock = LOCK.lock();
    let current = xattr::get(directory, ACL)?.unwrap_or_default();
    let (encoded, _) = current.get(size_of_val(&ACL_VERSION)..).unwrap_or_default().as_chunks::<8>();
    let mut entries = Entries::new();
    for &[tag_low, tag_high, permissions, _, ref id @ ..] in encoded {
        entries.insert((u16::from_le_bytes([tag_low, tag_high]), u32::from_le_bytes(*id)), permissions.into());
    }
    change(&mut entries);
    let mut updated = ACL_VERSION.to_le_bytes().to_vec();
    for ((tag, id), permissions) in entries {
        updated.extend([&tag.to_le_bytes()[..], &permissions.to_le_bytes(), &id.to_le_bytes()].concat());
    }
    if updated == current { Ok(()) } else { xattr::set(directory, ACL, &updated) }
}
