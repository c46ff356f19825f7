//! Parses the values of flags that describe a task.

use mesos_access::secrets::SecretName;
use mesos_protocol::{
    units::parse_bytes,
    values::{MiB, Scalar},
};

pub fn parse_cpus(text: &str) -> Result<Scalar, String> {
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite() && *number > 0.0);
    let number = number.ok_or_else(|| format!("{text:?} is not a number of CPUs; use a value such as 0.1 or 4"))?;
    Scalar::checked(number).map_err(|error| error.to_string())
}

pub fn parse_size(text: &str) -> Result<MiB, String> {
    match text.parse::<u64>() {
        Ok(megabytes) => Ok(MiB(megabytes)),
        // Slurm and Docker write 4G.
        Err(_) if text.ends_with(['K', 'M', 'G', 'T', 'k', 'm', 'g', 't']) => parse_size(&format!("{text}B").to_uppercase()),
        Err(_) => parse_bytes(text).map(MiB::from_bytes).map_err(|why| format!("{why}, or a number of MB")),
    }
}

pub fn parse_variable(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(format!("{text:?} is not a variable; write NAME=VALUE")),
    }
}

pub fn parse_use(text: &str) -> Result<(String, SecretName), String> {
    match text.split_once('=') {
        Some((target, secret)) if !target.is_empty() => Ok((target.to_owned(), secret.parse()?)),
        _ => Err("write the variable or path, `=`, and the name of the secret, as in PASSWORD=eng/db".to_owned()),
    }
}
