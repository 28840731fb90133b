//! The proof of membership: an HMAC under the cluster's secret over both hellos.

use doyen_core::jobs::relay::AttemptId;
use doyen_core::records::cluster::Secret;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// The side that makes a proof. The proof covers it, so that it cannot be reflected back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prover {
    /// The side that dialled.
    Dialler,
    /// The side that accepted.
    Acceptor,
}

fn keyed(secret: &Secret) -> Hmac<Sha256> {
    Hmac::new_from_slice(secret.0.as_bytes()).expect("HMAC-SHA256 takes keys of any length")
}

/// The secret of an attempt. It reveals neither the cluster's nor that of another attempt.
#[must_use]
pub fn attempt_secret(cluster: &Secret, attempt: &AttemptId) -> Secret {
    let mut mac = keyed(cluster);
    mac.update(b"doyen-attempt");
    mac.update(&attempt.driver.0.to_be_bytes());
    mac.update(&attempt.intent.0.to_be_bytes());
    mac.update(attempt.context.as_str().as_bytes());
    let mut secret = "doyen-attempt-".to_owned();
    secret.extend(
        mac.finalize()
            .into_bytes()
            .iter()
            .map(|byte| format!("{byte:02x}")),
    );
    Secret(secret)
}

fn mac(secret: &Secret, prover: Prover, dialler: &[u8], acceptor: &[u8]) -> Hmac<Sha256> {
    let mut mac = keyed(secret);
    mac.update(b"doyen-handshake");
    mac.update(match prover {
        Prover::Dialler => b"dialler",
        Prover::Acceptor => b"acceptr",
    });
    // The lengths separate the two hellos. These hold the nonce, the identity and all other fields,
    // so none can be changed in transit.
    for hello in [dialler, acceptor] {
        mac.update(&u64::try_from(hello.len()).unwrap_or(u64::MAX).to_be_bytes());
        mac.update(hello);
    }
    mac
}

/// The proof of `prover`, given the two hellos as they were sent.
pub(crate) fn prove(secret: &Secret, prover: Prover, dialler: &[u8], acceptor: &[u8]) -> Vec<u8> {
    mac(secret, prover, dialler, acceptor)
        .finalize()
        .into_bytes()
        .to_vec()
}

/// Whether this is the proof of `prover`; compared in constant time.
pub(crate) fn verify(
    secret: &Secret,
    prover: Prover,
    dialler: &[u8],
    acceptor: &[u8],
    proof: &[u8],
) -> bool {
    mac(secret, prover, dialler, acceptor)
        .verify_slice(proof)
        .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn covers_secret_prover_and_hellos() {
        let secret = Secret("s".into());
        let proof = prove(&secret, Prover::Dialler, b"one", b"two");
        assert_eq!(proof.len(), 32);
        assert!(verify(&secret, Prover::Dialler, b"one", b"two", &proof));
        let other = Secret("t".into());
        assert!(!verify(&other, Prover::Dialler, b"one", b"two", &proof));
        assert!(!verify(&secret, Prover::Acceptor, b"one", b"two", &proof));
        assert!(!verify(&secret, Prover::Dialler, b"onet", b"wo", &proof));
        assert!(!verify(
            &secret,
            Prover::Dialler,
            b"one",
            b"two",
            &proof[..31]
        ));
        assert!(!verify(&secret, Prover::Dialler, b"one", b"two", b""));
    }
}
