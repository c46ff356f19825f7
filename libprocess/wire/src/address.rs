//! Addresses of actors: `counter@10.0.0.7:5050`, and of one incarnation of them: `counter@10.0.0.7:5050#8f3c2a0000000001-3`.
//!
//! Names are percent-escaped, so that every printed address parses back.

use std::{fmt, net::SocketAddr, str::FromStr, sync::Arc};

use serde::{Deserialize, Serialize};

/// Name of an actor, unique on its node.
pub type Name = Arc<str>;

/// A node's incarnation: a random id chosen at start. A peer that returns with a new one has restarted.
pub type NodeIncarnation = u64;

/// An actor's incarnation: one run from start to exit. Each restart gets a new one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename = "Life")] // stored layouts have this name
pub struct Incarnation {
    /// The incarnation of the actor's node.
    pub node: NodeIncarnation,
    /// Counts the actors of that node, from 1.
    pub counter: u64,
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}", self.node, self.counter)
    }
}

/// An actor's name and node, optionally pinned to an incarnation.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Address {
    /// Name on its node.
    pub name: Name,
    /// Advertised address of the node; QUIC and HTTP share its port number.
    pub node: SocketAddr,
    /// The incarnation, or `None` to address the name's current holder.
    pub life: Option<Incarnation>,
}

impl Address {
    /// Creates a name-bound address.
    pub fn new(name: impl Into<Name>, node: SocketAddr) -> Self {
        Address { name: name.into(), node, life: None }
    }

    /// Pins it to the given incarnation.
    pub fn with_incarnation(mut self, incarnation: Option<Incarnation>) -> Self {
        self.life = incarnation;
        self
    }
}

/// Percent-escapes a name for use in an address or URL.
pub fn escape(name: &str) -> impl fmt::Display + '_ {
    struct Escaped<'a>(&'a str);
    impl fmt::Display for Escaped<'_> {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            for byte in self.0.bytes() {
                match byte {
                    b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' | b'(' | b')' | b':' => {
                        write!(f, "{}", byte as char)?
                    }
                    _ => write!(f, "%{byte:02X}")?,
                }
            }
            Ok(())
        }
    }
    Escaped(name)
}

/// Reverses [`escape`].
///
/// # Errors
/// An escape sequence is malformed, or the result is not UTF-8.
pub fn unescape(text: &str) -> Result<String, AddressError> {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        if bytes[at] == b'%' {
            let hex = text.get(at + 1..at + 3).filter(|hex| hex.bytes().all(|b| b.is_ascii_hexdigit()));
            let byte = hex.and_then(|hex| u8::from_str_radix(hex, 16).ok());
            out.push(byte.ok_or_else(|| AddressError::new(text, "a % must be followed by two hexadecimal digits"))?);
            at += 3;
        } else {
            out.push(bytes[at]);
            at += 1;
        }
    }
    String::from_utf8(out).map_err(|_| AddressError::new(text, "its name is not UTF-8"))
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", escape(&self.name), self.node)?;
        match self.life {
            Some(incarnation) => write!(f, "#{incarnation}"),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An error from parsing an [`Address`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{text}` is not an actor's address, {why}; write it as name@ip:port")]
pub struct AddressError {
    text: String,
    why: &'static str,
}

impl AddressError {
    #[doc(hidden)]
    pub fn new(text: &str, why: &'static str) -> Self {
        AddressError { text: text.to_owned(), why }
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let (name, rest) = text.split_once('@').ok_or_else(|| AddressError::new(text, "there is no @"))?;
        if name.is_empty() {
            return Err(AddressError::new(text, "the name before @ is empty"));
        }
        let (node, incarnation) = match rest.split_once('#') {
            Some((node, incarnation)) => (node, Some(parse_incarnation(text, incarnation)?)),
            None => (rest, None),
        };
        let node = node.parse().map_err(|_| AddressError::new(text, "what follows @ is not ip:port"))?;
        Ok(Address { name: unescape(name)?.into(), node, life: incarnation })
    }
}

fn parse_incarnation(text: &str, incarnation: &str) -> Result<Incarnation, AddressError> {
    let bad = || AddressError::new(text, "what follows # is not 16 hexadecimal digits, a dash and a number");
    let (node, counter) = incarnation.split_once('-').ok_or_else(bad)?;
    let hex = node.len() == 16 && node.bytes().all(|b| b.is_ascii_hexdigit());
    let digits = !counter.is_empty() && counter.bytes().all(|b| b.is_ascii_digit());
    if !hex || !digits {
        return Err(bad());
    }
    let node = u64::from_str_radix(node, 16).map_err(|_| bad())?;
    let counter = counter.parse().map_err(|_| bad())?;
    Ok(Incarnation { node, counter })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn every_printed_address_parses_back(
            name in "\\PC{1,40}", ip: u32, port: u16, incarnation: Option<(u64, u64)>,
        ) {
            let node = SocketAddr::from((std::net::Ipv4Addr::from(ip), port));
            let incarnation = incarnation.map(|(node, counter)| Incarnation { node, counter });
            let address = Address::new(name, node).with_incarnation(incarnation);
            prop_assert_eq!(address.to_string().parse::<Address>().unwrap(), address);
        }

        #[test]
        fn no_text_panics(text in "\\PC*") {
            let _ = text.parse::<Address>();
        }
    }

    #[test]
    fn a_bad_address_says_why() {
        for (text, why) in [
            ("counter", "there is no @"),
            ("@1.2.3.4:5", "the name before @ is empty"),
            ("a@host", "not ip:port"),
            ("a@1.2.3.4:5#xyz", "16 hexadecimal digits"),
            ("a%2@1.2.3.4:5", "two hexadecimal digits"),
        ] {
            assert!(text.parse::<Address>().unwrap_err().to_string().contains(why), "{text}");
        }
    }

    #[test]
    fn ipv6_nodes_are_bracketed() {
        let address: Address = "a@[::1]:5050".parse().unwrap();
        assert_eq!(address.to_string(), "a@[::1]:5050");
    }

    #[test]
    fn mutated_addresses_are_read_or_refused() {
        let corpus = ["counter@10.0.0.7:5050", "a%20name(7)@[fd00::1]:5050#8f3c2a0000000001-3"];
        crate::mutations::mutate_text(&corpus, |text| {
            let Ok(address) = text.parse::<Address>() else { return false };
            assert_eq!(address.to_string().parse(), Ok(address));
            true
        });
    }
}
