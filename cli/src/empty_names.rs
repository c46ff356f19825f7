//! Refuses an empty name, which is what an unset variable in a script leaves.

use clap::{ArgMatches, Error, error::ErrorKind, parser::ValueSource};

use crate::variables;

/// The arguments that select what a command acts on.
const NAMES: [&str; 10] = ["actor", "agent", "id", "instance", "job", "jobs", "name", "service", "stack", "task"];

pub(crate) fn check(root: &ArgMatches) -> Result<(), Error> {
    let (path, matches) = variables::innermost(root);
    if variables::has_only_settings(&path) {
        return Ok(());
    }
    for id in matches.ids().map(|id| id.as_str()).filter(|id| NAMES.contains(id)) {
        let is_typed = matches.value_source(id) == Some(ValueSource::CommandLine);
        if is_typed && matches.get_raw(id).into_iter().flatten().any(|value| value.is_empty()) {
            let message = format!("the {id} for `mesos {path}` is empty; in a script, check that its variable is set\n");
            return Err(Error::raw(ErrorKind::InvalidValue, message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::args;

    #[test]
    fn empty_name_is_refused() {
        let read = |line: &str| args::read(["mesos"].into_iter().chain(line.split(' ')).map(Into::into).collect());
        for line in ["remove ", "kill ", "app remove ", "job remove ", "service down ", "drain start ", "scale  2"] {
            let error = read(line).unwrap_err().to_string();
            assert!(error.contains("is empty"), "{line}: {error}");
        }
        read("run -- echo ").unwrap();
    }
}
