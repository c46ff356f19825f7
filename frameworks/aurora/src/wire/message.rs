//! Thrift messages as the bodies of HTTP requests and responses.

use std::io::{self, Write};

use thrift::{
    TConfiguration,
    protocol::{TBinaryInputProtocol, TBinaryOutputProtocol, TMessageIdentifier},
};

use super::{Input, Output, Wire, json};

pub(crate) const MAX_REQUEST_BYTES: usize = 1 << 20;
const MAX_RESPONSE_BYTES: usize = 32 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Binary,
    Json,
}

impl Protocol {
    /// The protocol of a media type. As in Aurora, `application/x-thrift` means JSON.
    pub(crate) fn of(media_type: &str) -> Option<Protocol> {
        match media_type.split(';').next()?.trim().to_ascii_lowercase().as_str() {
            "application/vnd.apache.thrift.binary" => Some(Protocol::Binary),
            "application/vnd.apache.thrift.json" | "application/x-thrift" | "application/json" => Some(Protocol::Json),
            _ => None,
        }
    }

    pub(crate) fn media_type(self) -> &'static str {
        match self {
            Protocol::Binary => "application/vnd.apache.thrift.binary",
            Protocol::Json => "application/vnd.apache.thrift.json",
        }
    }

    pub(crate) fn reader<'a>(self, body: &'a [u8]) -> thrift::Result<Box<dyn Input + 'a>> {
        if self == Protocol::Json {
            return Ok(Box::new(json::Reader::new(body)?));
        }
        // The crate allocates a string's declared length before it reads the string.
        let limits = TConfiguration::builder().max_string_size(Some(body.len())).build()?;
        Ok(Box::new(TBinaryInputProtocol::with_config(body, false, limits)))
    }

    /// Fails if the message is larger than 32 MiB.
    pub(crate) fn encode(self, header: &TMessageIdentifier, body: &impl Wire) -> thrift::Result<Vec<u8>> {
        let write = |output: &mut dyn Output| {
            output.write_message_begin(header)?;
            body.write(output)?;
            output.write_message_end()
        };
        let mut buffer = Bounded(Vec::new());
        match self {
            Protocol::Binary => write(&mut TBinaryOutputProtocol::new(&mut buffer, true))?,
            Protocol::Json => write(&mut json::Writer::new(&mut buffer))?,
        }
        Ok(buffer.0)
    }
}

struct Bounded(Vec<u8>);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > MAX_RESPONSE_BYTES {
            return Err(io::Error::other("the response is larger than 32 MiB; narrow the query, or set its limit"));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
