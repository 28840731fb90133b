//! Signatures of callbacks, as the Standard Webhooks specification defines them.

use anyhow::anyhow;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use doyen_support::encoding::trimmed_lines;
use doyen_support::named_file;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::path::Path;

const PREFIX: &str = "whsec_";
const SECRET_BYTES_MIN: usize = 24;
/// An old and a new one during a rotation, and some to spare.
const SECRETS_MAX: usize = 8;

/// One keyed MAC for each secret. No `Debug`: it holds them.
#[derive(Clone, Default)]
pub struct Signer(Vec<Hmac<Sha256>>);

impl Signer {
    /// Reads a file of secrets, one per line.
    pub fn read(file: &Path) -> anyhow::Result<Self> {
        let text = named_file::read_text(file).map_err(anyhow::Error::from);
        text.and_then(|text| Self::parse(&text)).map_err(|why| {
            anyhow!(
                "cannot use {}: {why}; `echo {PREFIX}$(openssl rand -base64 32)` \
                 prints a secret",
                file.display()
            )
        })
    }

    fn parse(text: &str) -> anyhow::Result<Self> {
        let lines = trimmed_lines(text);
        let mut macs = Vec::new();
        for (number, line) in (1..).zip(lines).filter(|(_, line)| !line.is_empty()) {
            let secret = STANDARD.decode(line.strip_prefix(PREFIX).unwrap_or(line));
            let secret = secret.ok().filter(|bytes| bytes.len() >= SECRET_BYTES_MIN);
            let mac = secret.and_then(|secret| Hmac::new_from_slice(&secret).ok());
            macs.push(mac.ok_or_else(|| {
                anyhow!("line {number} is not the Base64 of at least {SECRET_BYTES_MIN} bytes")
            })?);
        }
        match macs.len() {
            1..=SECRETS_MAX => Ok(Self(macs)),
            count => Err(anyhow!("it has {count} secrets, not 1 to {SECRETS_MAX}")),
        }
    }

    /// Begins the signature of a message. Its body follows through [`Self::update`].
    pub fn begin(&self, id: &str, timestamp: u64) -> Self {
        let mut signer = self.clone();
        signer.update(format!("{id}.{timestamp}.").as_bytes());
        signer
    }

    pub fn update(&mut self, bytes: &[u8]) {
        for mac in &mut self.0 {
            mac.update(bytes);
        }
    }

    /// The value of the header `webhook-signature`; `None` without secrets.
    pub fn finish(self) -> Option<String> {
        let sign =
            |mac: Hmac<Sha256>| format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()));
        let signatures: Vec<String> = self.0.into_iter().map(sign).collect();
        (!signatures.is_empty()).then(|| signatures.join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

    /// The example that the specification's libraries test with.
    #[test]
    fn matches_the_published_signature() {
        let signer = Signer::parse(&format!("\u{feff}{SECRET}\r\n\r\n{SECRET}")).unwrap();
        let mut message = signer.begin("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330);
        message.update(b"{\"test\": ");
        message.update(b"2432232314}");
        let signature = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        assert_eq!(
            message.finish().unwrap(),
            format!("{signature} {signature}")
        );
        assert_eq!(Signer::default().begin("id", 1).finish(), None);
    }

    /// The secret itself is never shown.
    #[test]
    fn bad_secret_reported_by_line() {
        let error = Signer::parse(&format!("{SECRET}\nhunter22")).err().unwrap();
        let error = format!("{error:#}");
        assert!(error.contains("line 2") && !error.contains("hunter22"));
        assert!(Signer::parse("\n").is_err());
    }
}
