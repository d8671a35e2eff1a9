//! Encrypts whole messages with the user's keys, by XChaCha20-Poly1305. Archives use this for their objects.

use crate::keys::EncryptionKeys;
use chacha20poly1305::{AeadInOut, KeyInit, XChaCha20Poly1305};

impl EncryptionKeys {
    /// Encrypts `message` in place with the first key. Returns the tag, which also covers `associated`. The nonce must
    /// be random.
    #[doc(hidden)]
    #[must_use]
    pub fn seal(&self, nonce: [u8; 24], associated: &[u8], message: &mut [u8]) -> [u8; 16] {
        let cipher = XChaCha20Poly1305::new((&self.all()[0]).into());
        let tag = cipher.encrypt_inout_detached(&nonce.into(), associated, message.into());
        tag.expect("a message has less than 256 GiB").into()
    }

    /// Undoes [`EncryptionKeys::seal`]. Returns false, and leaves `message` unchanged, if no key fits the tag.
    #[doc(hidden)]
    #[must_use]
    pub fn unseal(
        &self,
        (nonce, tag): ([u8; 24], [u8; 16]),
        associated: &[u8],
        message: &mut [u8],
    ) -> bool {
        self.all().iter().any(|key| {
            let (cipher, message) = (XChaCha20Poly1305::new(key.into()), (&mut *message).into());
            cipher.decrypt_inout_detached(&nonce.into(), associated, message, &tag.into()).is_ok()
        })
    }
}
