//! The header blocks of SPDY. Those of one direction form a single zlib stream.

use std::{collections::BTreeMap, io};

use flate2::{Decompress, FlushDecompress};

const MAX_BYTES: usize = 16 << 10;
/// The zlib header, with the checksum of the dictionary.
const ZLIB_HEADER_BYTES: usize = 6;

/// The protocol fixes the dictionary (SPDY/3, section 2.6.10.1): these words, each after its length, and then the text.
const DICTIONARY_WORDS: &str = "\
    options,head,post,put,delete,trace,accept,accept-charset,accept-encoding,accept-language,accept-ranges,age,allow,\
    authorization,cache-control,connection,content-base,content-encoding,content-language,content-length,\
    content-location,content-md5,content-range,content-type,date,etag,expect,expires,from,host,if-match,\
    if-modified-since,if-none-match,if-range,if-unmodified-since,last-modified,location,max-forwards,pragma,\
    proxy-authenticate,proxy-authorization,range,referer,retry-after,server,te,trailer,transfer-encoding,upgrade,\
    user-agent,vary,via,warning,www-authenticate,method,get,status,200 OK,version,HTTP/1.1,url,public,set-cookie,\
    keep-alive,origin";
const DICTIONARY_TEXT: &str = "\
    100101201202205206300302303304305306307402405406407408409410411412413414415416417502504505\
    203 Non-Authoritative Information204 No Content301 Moved Permanently400 Bad Request401 Unauthorized403 Forbidden\
    404 Not Found500 Internal Server Error501 Not Implemented503 Service Unavailable\
    Jan Feb Mar Apr May Jun Jul Aug Sept Oct Nov Dec 00:00:00 Mon, Tue, Wed, Thu, Fri, Sat, Sun, GMT\
    chunked,text/html,image/png,image/jpg,image/gif,application/xml,application/xhtml+xml,text/plain,text/javascript,\
    publicprivatemax-age=gzip,deflate,sdchcharset=utf-8charset=iso-8859-1,utf-,*,enq=0.";

pub(crate) type Headers = BTreeMap<String, String>;

#[derive(Default)]
pub(super) struct Decoder(Option<Decompress>);

impl Decoder {
    pub(super) fn decode(&mut self, mut block: &[u8]) -> io::Result<Headers> {
        let inflater = match &mut self.0 {
            Some(inflater) => inflater,
            None => {
                // flate2's default backend takes no dictionary. Earlier output in a raw stream has the same effect.
                let mut dictionary = Vec::from_iter(DICTIONARY_WORDS.split(',').flat_map(with_length));
                dictionary.extend(DICTIONARY_TEXT.bytes());
                let inflater = self.0.insert(Decompress::new(false));
                inflate(inflater, &stored(&dictionary))?;
                block = block.get(ZLIB_HEADER_BYTES..).unwrap_or_default();
                inflater
            }
        };
        parse(&inflate(inflater, block)?).ok_or_else(|| io::Error::other("a header block is incomplete or too long"))
    }
}

/// What precedes the first block that is sent: a zlib header without a dictionary.
pub(super) const STREAM_START: &[u8] = &[0x78, 0x01];

/// A block without headers, and a flush.
pub(super) fn empty() -> Vec<u8> {
    [stored(&[0; 4]), stored(&[])].concat()
}

fn inflate(inflater: &mut Decompress, input: &[u8]) -> io::Result<Vec<u8>> {
    let mut output = Vec::with_capacity(MAX_BYTES);
    inflater.decompress_vec(input, &mut output, FlushDecompress::Sync)?;
    // The inflater may have stopped at the end of its window, with the input already consumed.
    inflater.decompress_vec(&[], &mut output, FlushDecompress::Sync)?;
    Ok(output)
}

/// An uncompressed deflate block.
fn stored(data: &[u8]) -> Vec<u8> {
    let length = data.len() as u16;
    [&[0][..], &length.to_le_bytes(), &(!length).to_le_bytes(), data].concat()
}

fn with_length(text: &str) -> Vec<u8> {
    [&(text.len() as u32).to_be_bytes(), text.as_bytes()].concat()
}

fn parse(block: &[u8]) -> Option<Headers> {
    let (count, mut rest) = block.split_first_chunk()?;
    let mut text = || {
        let (length, after) = rest.split_first_chunk()?;
        let (text, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        rest = after;
        Some(String::from_utf8_lossy(text).into_owned())
    };
    (0..u32::from_be_bytes(*count)).map(|_| text().zip(text())).collect()
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn only_whole_blocks_are_read(headers in prop::collection::btree_map("[a-z]{1,9}", ".{0,40}", 0..5), cut: usize) {
            let mut block = (headers.len() as u32).to_be_bytes().to_vec();
            block.extend(headers.iter().flat_map(|(name, value)| [with_length(name), with_length(value)].concat()));
            let mut decoder = Decoder::default();
            prop_assert!(decoder.decode(&[vec![0; ZLIB_HEADER_BYTES], empty()].concat()).unwrap().is_empty());
            // These pass the end of the inflater's window.
            for _ in 0..200 {
                prop_assert_eq!(&decoder.decode(&stored(&block)).unwrap(), &headers);
            }
            prop_assert!(decoder.decode(&stored(&block[..cut % block.len()])).is_err());
        }
    }
}
