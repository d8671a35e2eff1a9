//! The setting `notify-keyspace-events`, in the syntax of Redis.

use std::fmt;
use std::sync::atomic::{AtomicU16, Ordering};

/// Prefix of the channels for keys, up to the number of the database.
pub const KEYSPACE: &[u8] = b"__keyspace@";
/// Prefix of the channels for events.
pub const KEYEVENT: &[u8] = b"__keyevent@";

/// Classes of events; `A` means all of them. The class for modules never occurs on this server.
const CLASSES: &[u8] = b"g$lshzxetd";

/// The letters that `A` does not include: the class of new keys, and the types of channels for keys and for events.
const OTHERS: &[u8] = b"nKE";

/// The setting of a new server.
const DEFAULT: &[u8] = b"g$xeKE";

/// One bit for each letter.
#[derive(Debug)]
pub struct Notifications(AtomicU16);

impl Default for Notifications {
    fn default() -> Self {
        Self(DEFAULT.iter().fold(0, |all, letter| all | bits(*letter)).into())
    }
}

fn letters() -> impl Iterator<Item = u8> {
    CLASSES.iter().chain(OTHERS).copied()
}

fn bits(letter: u8) -> u16 {
    match letter {
        b'A' => (1 << CLASSES.len()) - 1,
        _ => letters().position(|known| known == letter).map_or(0, |at| 1 << at),
    }
}

impl Notifications {
    /// Changes the setting.
    ///
    /// # Errors
    /// If a class is unknown, or this server never sends its events. A client would otherwise wait for them in vain.
    pub fn set(&self, events: &[u8]) -> Result<(), &'static str> {
        let mut all = 0;
        for letter in events {
            all |= match (bits(*letter), letter) {
                (0, b'm') => return Err("there are no events for misses"),
                (0, _) => {
                    return Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.");
                }
                (bits, _) => bits,
            };
        }
        self.0.store(all, Ordering::Relaxed);
        Ok(())
    }

    /// Returns whether events of this class, or to this type of channels, are sent.
    pub fn has(&self, letter: u8) -> bool {
        self.0.load(Ordering::Relaxed) & bits(letter) != 0
    }
}

impl fmt::Display for Notifications {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = self.0.load(Ordering::Relaxed);
        let is_all = all & bits(b'A') == bits(b'A');
        if is_all {
            formatter.write_str("A")?;
        }
        let named = if is_all { all & !bits(b'A') } else { all };
        letters()
            .filter(|letter| named & bits(*letter) != 0)
            .try_for_each(|letter| write!(formatter, "{}", char::from(letter)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_is_shown_as_redis_shows_it() {
        let notifications = Notifications::default();
        assert_eq!(notifications.to_string(), "g$xeKE");
        for (set, shown) in
            [("", ""), ("EA", "AE"), ("KEg$lshzxetd", "AKE"), ("EnA", "AnE"), ("Kx", "xK")]
        {
            notifications.set(set.as_bytes()).unwrap();
            assert_eq!(notifications.to_string(), shown);
        }
        assert!(notifications.has(b'x') && notifications.has(b'K') && !notifications.has(b'E'));
        assert!(notifications.set(b"KEm").is_err() && notifications.set(b"Q").is_err());
        assert_eq!(notifications.to_string(), "xK");
    }
}
