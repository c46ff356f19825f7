//! Sets `cfg(unoptimised)`, so that the daemons of such a build can say so, and makes that build start faster.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(unoptimised)");
    if std::env::var("OPT_LEVEL").is_ok_and(|level| level == "0") {
        println!("cargo::rustc-cfg=unoptimised");
        // A position-independent program of this size would apply over half a million relocations at every start.
        if is_dynamically_linked() {
            println!("cargo::rustc-link-arg-bins=-no-pie");
        }
    }
}

fn is_dynamically_linked() -> bool {
    let uses_glibc = std::env::var("CARGO_CFG_TARGET_ENV").is_ok_and(|name| name == "gnu");
    let features = std::env::var("CARGO_CFG_TARGET_FEATURE").unwrap_or_default();
    uses_glibc && !features.contains("crt-static")
}
