//! Memory and processor time of this process, as the system reports them.

/// Bytes of memory.
#[derive(Debug, Clone, Copy)]
pub struct Memory {
    /// Current resident size.
    pub resident: u64,
    /// Highest resident size so far.
    pub peak: u64,
}

impl Memory {
    /// Reads `/proc`; `None` on systems without it.
    pub fn of_this_process() -> Option<Self> {
        let status = std::fs::read_to_string("/proc/self/status").ok()?;
        let bytes = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name))?;
            let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
            Some(kibibytes << 10)
        };
        Some(Self { resident: bytes("VmRSS:")?, peak: bytes("VmHWM:")? })
    }
}

/// Clock ticks per second in `/proc`. The value is the same on all Linux targets of Rust.
const TICKS_PER_SECOND: f64 = 100.0;

/// Processor time of this process in seconds.
#[derive(Debug, Clone, Copy)]
pub struct ProcessorTime {
    /// Time in the kernel.
    pub system: f64,
    /// Time in user mode.
    pub user: f64,
}

impl ProcessorTime {
    /// Reads `/proc`; `None` on systems without it.
    pub fn of_this_process() -> Option<Self> {
        let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
        // The name of the program, in brackets, may have spaces.
        let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(11);
        let mut seconds = || Some(fields.next()?.parse::<u64>().ok()? as f64 / TICKS_PER_SECOND);
        let user = seconds()?;
        Some(Self { user, system: seconds()? })
    }
}
