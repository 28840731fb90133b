//! Values that a browser keeps and any server of the cluster can open. Nobody else can read or
//! change them.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use doyen_core::records::cluster::Secret;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A value opens only as the type that it was sealed as.
pub trait Sealed: Serialize + DeserializeOwned {
    const PURPOSE: &str;
}

pub struct Seal(RandomizedNonceKey);

impl Seal {
    pub fn of(cluster: &Secret) -> Self {
        let key = hmac::sign(
            &hmac::Key::new(HMAC_SHA256, cluster.0.as_bytes()),
            b"browser",
        );
        Self(RandomizedNonceKey::new(&AES_256_GCM_SIV, key.as_ref()).expect("it has 256 bits"))
    }

    /// A secret for a seal that only its holder can open.
    pub fn new_secret() -> Secret {
        Secret(oauth2::CsrfToken::new_random_len(32).into_secret())
    }

    /// The text is safe in a URL and in a cookie.
    pub fn close<T: Sealed>(&self, value: &T) -> String {
        let mut bytes = serde_json::to_vec(value).expect("its maps have text keys");
        let nonce = self
            .0
            .seal_in_place_append_tag(Aad::from(T::PURPOSE), &mut bytes);
        let nonce = nonce.expect("it is far below the cipher's limit");
        BASE64_URL_SAFE_NO_PAD.encode([&nonce.as_ref()[..], &bytes].concat())
    }

    pub fn open<T: Sealed>(&self, text: &str) -> Option<T> {
        let mut bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (nonce, rest) = bytes.split_at_mut_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let plain = self.0.open_in_place(nonce, Aad::from(T::PURPOSE), rest);
        serde_json::from_slice(plain.ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Sealed for u32 {
        const PURPOSE: &str = "one";
    }

    impl Sealed for u64 {
        const PURPOSE: &str = "another";
    }

    /// It also needs the same cluster and the same type.
    #[test]
    fn opens_only_unchanged_value() {
        let seal = |secret: &str| Seal::of(&Secret(secret.to_owned()));
        let text = seal("a").close(&7_u32);
        assert_eq!(seal("a").open(&text), Some(7_u32));
        assert_eq!(seal("b").open::<u32>(&text), None);
        assert_eq!(seal("a").open::<u64>(&text), None);
        for changed in ["", &text[4..], &text.to_uppercase()] {
            assert_eq!(seal("a").open::<u32>(changed), None);
        }
    }
}
