//! The commands that `CLIENT PAUSE` stops.

use crate::commands::Command;
use crate::pause::Pause;

impl Pause {
    /// Returns whether a command has to wait. Administrative commands never do, so that they can end the pause.
    pub fn stops(&self, command: &Command) -> bool {
        self.current().is_some_and(|current| match current.is_for_writes {
            true => command.has_effects(),
            false => !command.is_for_administration(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::find;
    use std::time::Duration;
    use tokio::time::Instant;

    #[test]
    fn of_two_pauses_the_longer_and_the_stricter_counts() {
        let (pause, now) = (Pause::default(), Instant::now());
        let stopped = |pause: &Pause| {
            let names = ["get", "publish", "set", "eval", "ping", "client", "config"];
            let stopped = names.iter().filter(|name| pause.stops(find(name.as_bytes()).unwrap()));
            stopped.copied().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(stopped(&pause), "");
        let hour = Duration::from_secs(3600);
        pause.begin(now + 2 * hour, true);
        assert_eq!(stopped(&pause), "publish set");
        pause.begin(now + hour, false);
        pause.begin(now + hour, true);
        assert_eq!(stopped(&pause), "get publish set eval ping");
        assert_eq!(pause.current().unwrap().end, now + 2 * hour);
        pause.end();
        pause.begin(now, false);
        assert!(!pause.is_on());
    }
}
