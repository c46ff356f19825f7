//! Finds the host's GPUs: in the driver's part of `/proc`, or else in CDI files.

use std::{fs, io, path::Path, process::Command};

use super::{
    Gpu, GpuFlags,
    cdi::{self, Device, Edits},
};
use crate::{isolator::refuse, record::cannot};

/// Every user of a GPU needs those of these that exist.
const CONTROL_DEVICES: [&str; 4] = ["nvidiactl", "nvidia-uvm", "nvidia-uvm-tools", "nvidia-modeset"];

/// CUDA loads the module `nvidia-uvm` at its first use, when a container could no longer be given the device. So this loads
/// it with the program `modprobe`, on a host that has the driver. Blocks.
pub(super) fn load_uvm(modprobe: &Path, driver: &Path, dev: &Path) -> io::Result<()> {
    let node = dev.join("nvidia-uvm");
    if !driver.exists() || node.exists() {
        return Ok(());
    }
    let cause = match Command::new(modprobe).args(["-u", "-c", "0"]).status() {
        _ if node.exists() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    };
    refuse(format!(
        "CUDA needs {}, and `nvidia-modprobe -u -c 0` has not created it ({cause}); install nvidia-modprobe and the kernel \
         module nvidia-uvm",
        node.display()
    ))
}

/// Returns the GPUs that the flags select. `driver` has a directory for each GPU, and `dev` the device nodes. Blocks.
pub(super) fn find(flags: &GpuFlags, driver: &Path, dev: &Path) -> io::Result<Vec<Gpu>> {
    let described = cdi::read(&flags.cdi_spec_dirs)?;
    let mut directories: Vec<_> = fs::read_dir(driver).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    // Their names are bus addresses, by which the driver numbers the GPUs too.
    directories.sort();
    let mut gpus = Vec::new();
    for directory in &directories {
        let path = directory.join("information");
        let text = fs::read_to_string(&path).map_err(cannot("read", &path))?;
        let Some((uuid, minor)) = parse_information(&text) else {
            return refuse(format!("{} has no UUID yet; run nvidia-smi once before the agent starts", path.display()));
        };
        gpus.push(of_driver(uuid, &dev.join(format!("nvidia{minor}")), dev, &described)?);
    }
    if directories.is_empty() {
        let named = described.into_iter().filter(|(name, _)| name.starts_with("GPU-"));
        gpus.extend(named.map(|(uuid, edits)| Gpu { uuid, edits, has_cdi: true }));
    }
    select(gpus, &flags.nvidia_gpu_devices)
}

/// The UUID and the device's minor number.
fn parse_information(text: &str) -> Option<(&str, u32)> {
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let uuid = field("GPU UUID:").filter(|uuid| uuid.starts_with("GPU-") && !uuid.contains(['?', ',']))?;
    Some((uuid, field("Device Minor:")?.parse().ok()?))
}

fn of_driver(uuid: &str, node: &Path, dev: &Path, described: &[(String, Edits)]) -> io::Result<Gpu> {
    // Older tools name a device by its index only.
    let is_same = |(name, edits): &&(String, Edits)| {
        name == uuid || (name.parse::<u32>().is_ok() && edits.devices.iter().any(|device| device.source == node))
    };
    if let Some((_, edits)) = described.iter().rfind(is_same) {
        return Ok(Gpu { uuid: uuid.into(), edits: edits.clone(), has_cdi: true });
    }
    let controls = CONTROL_DEVICES.iter().map(|name| dev.join(name)).filter(|path| path.exists());
    let devices = controls.chain([node.to_owned()]).map(|path| Device::new(path.clone(), path, "rwm"));
    let edits = Edits { devices: devices.collect::<io::Result<_>>()?, ..Edits::default() };
    Ok(Gpu { uuid: uuid.into(), edits, has_cdi: false })
}

fn select(all: Vec<Gpu>, wanted: &[String]) -> io::Result<Vec<Gpu>> {
    if all.is_empty() {
        return refuse("gpu/nvidia finds no GPU; load the driver, or remove it from --isolation");
    }
    if wanted.is_empty() {
        return Ok(all);
    }
    let mut selected: Vec<Gpu> = Vec::new();
    for name in wanted.iter().map(|name| name.trim()) {
        let found = name.parse().ok().and_then(|index: usize| all.get(index)).or(all.iter().find(|gpu| gpu.uuid == name));
        match found {
            Some(gpu) if selected.iter().all(|other| other.uuid != gpu.uuid) => selected.push(gpu.clone()),
            Some(_) => return refuse(format!("--nvidia_gpu_devices names the GPU {name} twice")),
            None => {
                let known: Vec<_> = all.iter().enumerate().map(|(index, gpu)| format!("{index} ({})", gpu.uuid)).collect();
                return refuse(format!("--nvidia_gpu_devices: there is no GPU {name}, only {}", known.join(", ")));
            }
        }
    }
    Ok(selected)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    const INFORMATION: &str = "Model: \t\t Example\nIRQ:   \t\t 42\nGPU UUID: \t GPU-a\nDevice Minor: \t 1\n";

    #[test]
    fn joins_the_drivers_list_with_cdi_files() {
        let host = tempfile::tempdir().unwrap();
        let path = |name: &str| host.path().join(name);
        for (bus, text) in
            [("0000:01", INFORMATION.to_owned()), ("0000:02", INFORMATION.replace("-a", "-b").replace('1', "0"))]
        {
            fs::create_dir_all(path("gpus").join(bus)).unwrap();
            fs::write(path("gpus").join(bus).join("information"), text).unwrap();
        }
        for (name, node) in [("nvidia0", "/dev/null"), ("nvidia1", "/dev/zero"), ("nvidiactl", "/dev/full")] {
            symlink(node, path(name)).unwrap();
        }
        fs::write(path("libcuda.so.550.1"), "").unwrap();
        symlink("libcuda.so.550.1", path("libcuda.so.1")).unwrap();
        let spec = format!(
            "cdiVersion: 0.5.0\nkind: nvidia.com/gpu\ndevices:\n- name: \"0\"\n  containerEdits:\n    deviceNodes:\n    \
             - path: {0}/nvidia1\ncontainerEdits:\n  hooks: []\n  mounts:\n  - hostPath: {0}/libcuda.so.550.1\n    \
             containerPath: /lib/libcuda.so.550.1\n",
            host.path().display()
        );
        fs::write(path("nvidia.yaml"), spec).unwrap();
        let found = |wanted: &[&str]| {
            let nvidia_gpu_devices = wanted.iter().map(ToString::to_string).collect();
            find(&GpuFlags { nvidia_gpu_devices, cdi_spec_dirs: vec![host.path().into()] }, &path("gpus"), host.path())
        };
        let [first, second] = &found(&[]).unwrap()[..] else { panic!("expected two GPUs") };
        assert_eq!((first.uuid.as_str(), first.has_cdi, second.has_cdi), ("GPU-a", true, false));
        let mounted = first.edits.mounts.iter().map(|mount| mount.path.to_str().unwrap());
        assert_eq!(Vec::from_iter(mounted), ["/lib/libcuda.so.1", "/lib/libcuda.so.550.1"]);
        assert_eq!(
            Vec::from_iter(second.edits.devices.iter().map(|one| one.path.clone())),
            ["nvidiactl", "nvidia0"].map(path)
        );
        assert_eq!(found(&["1"]).unwrap()[0].uuid, "GPU-b");
        assert!(found(&["1", "GPU-b"]).unwrap_err().to_string().contains("twice"));
        assert!(found(&["2"]).unwrap_err().to_string().contains("only 0 (GPU-a), 1 (GPU-b)"));
    }

    #[test]
    fn a_missing_uvm_device_is_created_or_refused() {
        let host = tempfile::tempdir().unwrap();
        let modprobe = host.path().join("modprobe");
        let load = || load_uvm(&modprobe, host.path(), host.path());
        assert!(load().unwrap_err().to_string().contains("install nvidia-modprobe"));
        // Another process writes it, so that no fork of this one holds it open.
        let install = r#"printf '#!/bin/sh\necho "$@" >%s/nvidia-uvm' "$PWD" >modprobe; chmod +x modprobe"#;
        assert!(Command::new("sh").args(["-c", install]).current_dir(&host).status().unwrap().success());
        load().unwrap();
        assert_eq!(fs::read_to_string(host.path().join("nvidia-uvm")).unwrap(), "-u -c 0\n");
    }

    #[test]
    fn a_later_directory_overrides_a_stale_file() {
        let directory = |library: &str| {
            let directory = tempfile::tempdir().unwrap();
            let edits = format!("{{mounts: [{{hostPath: {library}, containerPath: /lib/a}}]}}");
            let spec = format!("kind: nvidia.com/gpu\ndevices: [{{name: GPU-a, containerEdits: {edits}}}]");
            fs::write(directory.path().join("nvidia.yaml"), spec).unwrap();
            directory
        };
        let [stale, older, current] = ["/absent/libcuda.so.1", "/dev/zero", "/dev/null"].map(directory);
        let found = cdi::read(&[&stale, &older, &current].map(|one| one.path().into())).unwrap();
        assert_eq!((found.len(), found[0].1.mounts[0].source.to_str()), (1, Some("/dev/null")));
        assert!(cdi::read(&[&current, &stale].map(|one| one.path().into())).is_err());
    }

    #[test]
    fn any_information_file_is_read_or_refused() {
        assert_eq!(parse_information(&INFORMATION.replace("GPU-a", "GPU-????")), None);
        crate::mutations::mutate_text(&[INFORMATION], |text| parse_information(text).is_some());
    }
}
