//! The operating system's random numbers, for names and ids that the simulator does not need to repeat.

/// 64 random bits, or 0 if the system has none.
pub(crate) fn random_u64() -> u64 {
    let mut bytes = [0; 8];
    let _ = crypto_provider().secure_random.fill(&mut bytes);
    u64::from_le_bytes(bytes)
}

/// The algorithms of all TLS connections. They include no post-quantum key exchange.
#[allow(deprecated, reason = "rustls prefers a provider that takes more to build")]
pub fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
