//! Encryption at rest: the option, and the environments that it leads to. `slotcask-crypt` has the cipher.

use crate::options::Options;
use crate::store::Store;
use slotcask_io::{Env, OsOptions};

impl Options {
    /// Encrypts all files of the store and of its backups. An encrypted store opens only with its key, and a plain
    /// store only without one. Needs the cargo feature `encryption`.
    ///
    /// ```
    /// use slotcask::{EncryptionKeys, Error, Options, Store};
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let path = directory.path().join("s");
    /// # let text = "5e".repeat(32);
    ///
    /// // `text` is the content of a key file, such as the output of `openssl rand -hex 32`.
    /// let store = Options::new().encryption(EncryptionKeys::parse(text)?).open(&path)?;
    /// store.map::<u64, String>("names")?.put(&1, "Ann")?;
    /// store.close()?;
    /// assert!(matches!(Store::open(&path), Err(Error::KeyNeeded { .. })));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[cfg(feature = "encryption")]
    #[must_use]
    pub fn encryption(mut self, keys: crate::EncryptionKeys) -> Self {
        self.keys = Some(keys);
        self
    }

    /// Returns the environment in which [`Options::open`] opens a store: the system's disk, with the keys of these
    /// options. The functions of [`crate::tools`] and [`Store::backup_in`] take one.
    #[must_use]
    pub fn env(&self) -> Env {
        self.encrypting(Env::system(OsOptions { direct: self.direct_io, uring: self.io_uring }))
    }

    /// The keys of these options.
    #[cfg(feature = "encryption")]
    #[doc(hidden)]
    #[must_use]
    pub const fn encryption_keys(&self) -> Option<&crate::EncryptionKeys> {
        self.keys.as_ref()
    }

    /// Adds the keys of these options to `env`, unless it encrypts already.
    #[doc(hidden)]
    #[must_use]
    pub fn encrypting(&self, env: Env) -> Env {
        #[cfg(feature = "encryption")]
        if let Some(keys) = &self.keys {
            return keys.wrap(env);
        }
        env
    }
}

impl Store {
    /// Returns whether the store's files are encrypted.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.inner.env.disk.is_encrypted()
    }
}
