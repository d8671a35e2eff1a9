//! ECDSA that OpenSSL and Go have, and the library ring lacks: the curve P-521, signatures with SHA-512, and private keys
//! that are stored without their public key.

use super::pem::provider;
use p256::ecdsa::signature::Signer as _;
use p256::ecdsa::signature::hazmat::PrehashVerifier;
use p256::elliptic_curve::sec1::ToSec1Point;
use p256::pkcs8::DecodePrivateKey;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use sha2::{Digest, Sha256, Sha384, Sha512};
use std::fmt;
use std::sync::{Arc, LazyLock};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// Verifies signatures of one curve and one hash function.
#[derive(Debug)]
struct Ecdsa {
    curve: AlgorithmIdentifier,
    /// The scheme of TLS with this hash function. Before TLS 1.3, a scheme allows any curve.
    scheme: SignatureScheme,
}

/// TLS 1.3 uses the first algorithm of a scheme.
static ADDED: [Ecdsa; 5] = [
    Ecdsa { curve: alg_id::ECDSA_P521, scheme: SignatureScheme::ECDSA_NISTP521_SHA512 },
    Ecdsa { curve: alg_id::ECDSA_P384, scheme: SignatureScheme::ECDSA_NISTP521_SHA512 },
    Ecdsa { curve: alg_id::ECDSA_P256, scheme: SignatureScheme::ECDSA_NISTP521_SHA512 },
    Ecdsa { curve: alg_id::ECDSA_P521, scheme: SignatureScheme::ECDSA_NISTP384_SHA384 },
    Ecdsa { curve: alg_id::ECDSA_P521, scheme: SignatureScheme::ECDSA_NISTP256_SHA256 },
];

/// The signatures that are verified: those of ring, and [`ADDED`].
pub static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = provider().signature_verification_algorithms;
    let extended = |known: &[Algorithm], scheme: Option<SignatureScheme>| -> &'static [Algorithm] {
        let added = ADDED.iter().filter(|it| scheme.is_none_or(|scheme| it.scheme == scheme));
        Vec::leak(known.iter().copied().chain(added.map(|it| it as Algorithm)).collect())
    };
    let schemes = ring.mapping.iter().copied();
    let schemes = schemes.chain([(SignatureScheme::ECDSA_NISTP521_SHA512, &[][..])]);
    let mapping = schemes.map(|(scheme, known)| (scheme, extended(known, Some(scheme))));
    WebPkiSupportedAlgorithms {
        all: extended(ring.all, None),
        mapping: Vec::leak(mapping.collect()),
    }
});

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash: &[u8] = match self.scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => &Sha256::digest(message),
            SignatureScheme::ECDSA_NISTP384_SHA384 => &Sha384::digest(message),
            _ => &Sha512::digest(message),
        };
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(public_key).and_then(|key| {
                    key.verify_prehash(hash, &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let verified = match self.curve {
            curve if curve == alg_id::ECDSA_P256 => verify!(p256),
            curve if curve == alg_id::ECDSA_P384 => verify!(p384),
            _ => verify!(p521),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => alg_id::ECDSA_SHA256,
            SignatureScheme::ECDSA_NISTP384_SHA384 => alg_id::ECDSA_SHA384,
            _ => alg_id::ECDSA_SHA512,
        }
    }
}

type Sign = dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync;

/// A private key that ring does not take.
#[derive(Clone)]
struct Key {
    scheme: SignatureScheme,
    public: SubjectPublicKeyInfoDer<'static>,
    sign: Arc<Sign>,
}

/// Loads a private key; `None` if its kind is not supported.
pub fn signing_key(der: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    if let Ok(key) = provider().key_provider.load_private_key(der.clone_key()) {
        return Some(key);
    }
    let der = der.secret_der();
    macro_rules! load {
        ($curve:ident, $id:ident, $scheme:ident) => {
            || {
                let secret = $curve::SecretKey::from_pkcs8_der(der).ok();
                let secret = secret.or_else(|| $curve::SecretKey::from_sec1_der(der).ok())?;
                let point = secret.public_key().to_sec1_point(false);
                let key = $curve::ecdsa::SigningKey::from_bytes(&secret.to_bytes()).ok()?;
                let sign = move |message: &[u8]| {
                    let signature: $curve::ecdsa::Signature = key.try_sign(message).ok()?;
                    Some(signature.to_der().as_bytes().to_vec())
                };
                let public = public_key_to_spki(&alg_id::$id, point.as_bytes());
                Some(Key { scheme: SignatureScheme::$scheme, public, sign: Arc::new(sign) })
            }
        };
    }
    let key = None
        .or_else(load!(p256, ECDSA_P256, ECDSA_NISTP256_SHA256))
        .or_else(load!(p384, ECDSA_P384, ECDSA_NISTP384_SHA384))
        .or_else(load!(p521, ECDSA_P521, ECDSA_NISTP521_SHA512))?;
    Some(Arc::new(key))
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.clone())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        (self.sign)(message).ok_or_else(|| Error::General("signing failed".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Key").field("scheme", &self.scheme).finish_non_exhaustive()
    }
}
