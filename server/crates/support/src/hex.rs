//! Bytes as hexadecimal digits.

use std::io;

/// Lower-case hexadecimal digits. A released path has this signature, so it is not a re-export.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// A new secret of 256 random bits.
pub fn random_secret() -> io::Result<String> {
    let mut random = [0; 32];
    let filled = getrandom::fill(&mut random);
    filled.map_err(|error| io::Error::other(format!("no random numbers: {error}")))?;
    Ok(hex(&random))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_and_random_secrets() {
        assert_eq!(hex(&[0, 0x0a, 0xff]), "000aff");
        let secret = random_secret().unwrap();
        assert_eq!(secret.len(), 64);
        assert_ne!(secret, random_secret().unwrap());
    }
}
