//! The scripts that archive a volume, and that restore one. They run in the sandbox with `set -e`, also in BusyBox.

use mesos_executors::backups::STAGING_DIRECTORY as STAGING;
use mesos_framework::replicas::VOLUME_PATH as VOLUME;

/// A directory of links to the sandbox's files, in which the volume's name leads to the staging directory.
const VIEW: &str = ".restore-sandbox";

/// Those of these options that the host's tar has.
fn tar_options(options: &str) -> String {
    format!("$(for option in {options}; do if tar --help 2>&1 | grep -q -e $option; then echo $option; fi; done)")
}

pub(super) fn archive() -> String {
    format!("exec tar -C {VOLUME}/ {} -cf - .", tar_options("--sparse --xattrs --numeric-owner"))
}

/// As root, tar gives each file its owner. Without that, another user's setuid file would become root's.
pub(super) fn unpack_archive() -> String {
    format!("tar -C {VOLUME}/ {} -xpf -\n", tar_options("--xattrs --numeric-owner"))
}

/// One line, which removes what a restore has loaded but not put in place.
pub(in crate::service) fn discard_staged() -> String {
    let staged = format!("\"$SERVICE_DATA/{STAGING}\"");
    format!("if [ -d {staged} ]; then chmod -R u+rwX {staged} || true; rm -rf {staged}; fi\n")
}

/// Runs `load`, which sees the staging directory in place of the volume. `is_first` empties that directory before.
pub(super) fn stage(load: &str, is_first: bool) -> String {
    let discard = discard_staged();
    let create = if is_first {
        format!(
            r#"{discard}mkdir {VOLUME}/{STAGING}
chown "$(stat -c %u:%g {VOLUME}/)" {VOLUME}/{STAGING} 2>/dev/null || true
chmod "$(stat -c %a {VOLUME}/)" {VOLUME}/{STAGING}
"#
        )
    } else {
        String::new()
    };
    // The trap frees the space at once, since a full disk may be why the load has failed.
    format!(
        r#"discard_staged() {{
{discard}}}
{create}trap 'discard_staged 2>/dev/null' EXIT
rm -rf {VIEW}
mkdir {VIEW}
for entry in * .[!.]*; do
    case $entry in
    {VOLUME} | {VIEW}) ;;
    *) if [ -e "$entry" ]; then ln -s "$PWD/$entry" {VIEW}/; fi ;;
    esac
done
ln -s "$SERVICE_DATA/{STAGING}" {VIEW}/{VOLUME}
(
cd {VIEW}
export MESOS_SANDBOX="$PWD" SERVICE_DATA="$PWD/{VOLUME}"
{load}
)
{sync}
trap - EXIT
"#,
        sync = sync()
    )
}

/// Fails if a hook has loaded nothing, which would replace the data with an empty volume.
pub(super) fn check_loaded() -> String {
    const REFUSAL: &str = "the hook restore has written nothing to $SERVICE_DATA";
    format!("[ -n \"$(ls -A {VOLUME}/)\" ] || {{ echo '{REFUSAL}' >&2; exit 1; }}\n")
}

/// Replaces the old data with the staged data, or with nothing if the instance has got no part of the backup.
pub(super) fn switch(has_part: bool) -> String {
    // A scheduler of release 0.6.0 may have begun the restore, and has then loaded the data in place.
    let skip = if has_part { format!("[ -d {STAGING} ] || exit 0") } else { format!("rm -rf {STAGING}") };
    // Only root can move a read-only directory. The agent has chosen the owner of the volume itself.
    let put_in_place = format!(
        r#"mode=$(stat -c %a {STAGING})
chmod u+rwx {STAGING}
find {STAGING} -mindepth 1 -maxdepth 1 -type d ! -perm -200 \
    -exec sh -ec 'for one; do chmod u+w "$one"; mv "$one" .; chmod u-w "./${{one##*/}}"; done' sh {{}} +
find {STAGING} -mindepth 1 -maxdepth 1 -exec sh -c 'mv "$@" .' sh {{}} +
rmdir {STAGING}
chmod "$mode" . 2>/dev/null || true"#
    );
    format!(
        r#"exec 2>&1
(
cd {VOLUME}/
{skip}
find . -mindepth 1 -path ./{STAGING} -prune -o -type d ! -perm -700 -exec chmod u+rwx {{}} \;
find . -mindepth 1 -maxdepth 1 ! -name {STAGING} -exec rm -rf {{}} +
{put_in_place}
)
{sync}
"#,
        put_in_place = if has_part { put_in_place.as_str() } else { "" },
        sync = sync()
    )
}

fn sync() -> String {
    format!("sync -f {VOLUME}/ 2>/dev/null || sync")
}
