//! A reference to a secret that stands for a URL with that secret in it.
//!
//! The leading master fills the value in, so neither the framework nor the task's description has it. An agent gets the whole
//! URL as the value of an ordinary reference, and needs no support for this.

use std::fmt;

use libprocess_wire::address::escape;

/// No name of a secret has a space, so a master of release 0.5.0 or older refuses the reference.
const SEPARATOR: &str = " in ";
const PLACEHOLDER: &str = "{secret}";

/// `Display` gives the name of the reference, as in `eng/db.password in redis://:{secret}@10.0.0.7:31000`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SecretUrl<'a> {
    /// The name of the stored secret.
    pub secret: &'a str,
    /// The URL up to the secret's value.
    pub before: &'a str,
    /// The rest of the URL.
    pub after: &'a str,
}

impl<'a> SecretUrl<'a> {
    /// `None` if the reference is to a secret alone.
    pub fn parse(reference: &'a str) -> Option<SecretUrl<'a>> {
        let (secret, url) = reference.split_once(SEPARATOR)?;
        let (before, after) = url.split_once(PLACEHOLDER)?;
        Some(SecretUrl { secret, before, after })
    }

    /// The value is percent-encoded, without the line break that `echo` or an editor has left at its end.
    pub fn fill(&self, value: &str) -> String {
        format!("{}{}{}", self.before, escape(value.trim_end_matches(['\r', '\n'])), self.after)
    }
}

impl fmt::Display for SecretUrl<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{SEPARATOR}{}{PLACEHOLDER}{}", self.secret, self.before, self.after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_keeps_its_format() {
        let reference = "eng/db.password in redis://:{secret}@10.0.0.7:31000";
        let url = SecretUrl::parse(reference).unwrap();
        assert_eq!(url, SecretUrl { secret: "eng/db.password", before: "redis://:", after: "@10.0.0.7:31000" });
        assert_eq!(url.to_string(), reference);
        assert_eq!(url.fill("a/b@c\r\n"), "redis://:a%2Fb%40c@10.0.0.7:31000");
        assert_eq!(SecretUrl::parse("eng/db.password"), None);
    }
}
