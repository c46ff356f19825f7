//! Lists the files in `packages/` for the built-in repository, so that adding a package changes no Rust.

use std::{env, fs, io, path::Path};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=packages");
    let mut names = Vec::new();
    for entry in fs::read_dir("packages")? {
        names.extend(entry?.file_name().into_string().ok().filter(|name| name.ends_with(".yaml")));
    }
    names.sort();
    let entry = |name: &String| {
        format!("({name:?}, include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/packages/\", {name:?}))),\n")
    };
    let directory = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("OUT_DIR is not set"))?;
    fs::write(Path::new(&directory).join("packages.rs"), format!("&[\n{}]", names.iter().map(entry).collect::<String>()))
}
