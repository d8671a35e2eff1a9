//! Facts about the machine, needed to interpret the figures, and sizes of processes and directories.

use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io};

fn line_of(path: &str) -> String {
    fs::read_to_string(path).map(|text| text.trim().to_owned()).unwrap_or_default()
}

fn field_of(path: &str, name: &str) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.lines()
        .filter_map(|line| line.split_once(':'))
        .find(|(field, _)| field.trim() == name)
        .map(|(_, value)| value.trim().to_owned())
        .unwrap_or_default()
}

/// Device and file system of `dir`, from the longest mount point that is a prefix of its path.
fn mount_of(dir: &Path) -> (String, String) {
    let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    mounts
        .lines()
        .filter_map(|line| {
            let mut fields = line.split(' ');
            Some((fields.next()?, fields.next()?, fields.next()?))
        })
        .filter(|(_, point, _)| dir.starts_with(point))
        .max_by_key(|(_, point, _)| point.len())
        .map(|(device, _, kind)| (device.to_owned(), kind.to_owned()))
        .unwrap_or_default()
}

/// Processor, memory, kernel, file system and block device.
#[must_use]
pub fn facts(dir: &Path) -> Value {
    let (device, file_system) = mount_of(dir);
    let block = device.trim_start_matches("/dev/").trim_end_matches(|c: char| c.is_ascii_digit());
    let queue = |name: &str| line_of(&format!("/sys/block/{block}/queue/{name}"));
    json!({
        "processor": field_of("/proc/cpuinfo", "model name"),
        "cores": std::thread::available_parallelism().map_or(0, usize::from),
        "memory": field_of("/proc/meminfo", "MemTotal"),
        "kernel": line_of("/proc/sys/kernel/osrelease"),
        "transparent_huge_pages": line_of("/sys/kernel/mm/transparent_hugepage/enabled"),
        "glibc_tunables": std::env::var("GLIBC_TUNABLES").unwrap_or_default(),
        "file_system": file_system,
        "device": device,
        "write_cache": queue("write_cache"),
        "fua": queue("fua"),
        "scheduler": queue("scheduler"),
        "load_average_at_start": line_of("/proc/loadavg"),
    })
}

/// Commit, compiler and cargo profile of this program, provided that `cargo run` has just built it.
#[must_use]
pub fn build() -> Value {
    let answer = |program: &str, arguments: &[&str]| {
        let output =
            Command::new(program).args(arguments).current_dir(env!("CARGO_MANIFEST_DIR")).output();
        Some(String::from_utf8_lossy(&output.ok()?.stdout).trim().to_owned())
    };
    let program = std::env::current_exe().unwrap_or_default();
    json!({
        "commit": answer("git", &["describe", "--always", "--dirty", "--abbrev=8", "--exclude=*"]),
        "compiler": answer("rustc", &["--version"]),
        "profile": program.parent().and_then(Path::file_name).map(|name| name.to_string_lossy()),
    })
}

/// Processor time of all threads of this process.
#[must_use]
pub fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Waits up to `timeout` until the other threads of this process use less than a twentieth of a core.
pub fn wait_until_idle(timeout: Duration) {
    let (start, pause) = (Instant::now(), timeout / 100);
    while start.elapsed() < timeout {
        let before = processor_time();
        std::thread::sleep(pause);
        if processor_time() - before < pause / 20 {
            return;
        }
    }
}

/// Bytes of memory that this process has in use.
#[must_use]
pub fn memory() -> u64 {
    status_bytes("VmRSS")
}

/// The most bytes of memory that this process has had in use, including mapped pages of files.
#[must_use]
pub fn memory_peak() -> u64 {
    status_bytes("VmHWM")
}

fn status_bytes(name: &str) -> u64 {
    let text = field_of("/proc/self/status", name);
    text.trim_end_matches("kB").trim().parse::<u64>().unwrap_or(0) * 1024
}

/// Number of bytes that this process has written to devices; `None` if the system does not report it.
#[must_use]
pub fn written() -> Option<u64> {
    field_of("/proc/self/io", "write_bytes").parse().ok()
}

/// Number of bytes that this process has read from devices; `None` if the system does not report it.
#[must_use]
pub fn read() -> Option<u64> {
    field_of("/proc/self/io", "read_bytes").parse().ok()
}

/// Number of read system calls of this process; `None` if the system does not report it.
#[must_use]
pub fn read_calls() -> Option<u64> {
    field_of("/proc/self/io", "syscr").parse().ok()
}

/// Number of flushes that the device of `dir` has completed; `None` if the system does not report it.
#[must_use]
pub fn flushes(dir: &Path) -> Option<u64> {
    let number = fs::metadata(dir).ok()?.dev();
    let (major, minor) = (rustix::fs::major(number as _), rustix::fs::minor(number as _));
    let device = Path::new("/sys/dev/block").join(format!("{major}:{minor}"));
    // Flushes are counted for whole devices only.
    let stat = if device.join("partition").exists() { "../stat" } else { "stat" };
    fs::read_to_string(device.join(stat)).ok()?.split_whitespace().nth(15)?.parse().ok()
}

/// Syncs all files under `dir`.
pub fn sync_files(dir: &Path) -> io::Result<()> {
    each_file(dir, &fs::File::sync_data)
}

/// Opens each file under `dir`, except lock files. A running engine may delete files meanwhile.
fn each_file(dir: &Path, visit: &dyn Fn(&fs::File) -> io::Result<()>) -> io::Result<()> {
    let open = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        let (path, is_dir) = (entry.path(), entry.file_type()?.is_dir());
        // Closing any descriptor of a lock file would release the engine's lock on it.
        let is_lock = entry.file_name().to_string_lossy().to_lowercase().contains("lock");
        match (is_dir, is_lock) {
            (true, _) => each_file(&path, visit),
            (false, true) => Ok(()),
            (false, false) => visit(&fs::File::open(path)?),
        }
    };
    fs::read_dir(dir)?.try_for_each(|entry| match open(entry) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    })
}

/// Disk space of the files under `dir` in bytes. A running engine may delete files during the count.
pub fn disk_used(dir: &Path) -> io::Result<u64> {
    let size = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        let data = entry.metadata()?;
        if data.is_dir() { disk_used(&entry.path()) } else { Ok(data.blocks() * 512) }
    };
    let sizes = fs::read_dir(dir)?.map(|entry| match size(entry) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        size => size,
    });
    sizes.sum()
}

/// Drops the files under `dir` from the page cache. No process may have them mapped.
pub fn drop_page_cache(dir: &Path) -> io::Result<()> {
    sync_files(dir)?;
    evict_clean_pages(dir)
}

/// Reads the files under `dir` into the page cache.
pub fn fill_page_cache(dir: &Path) -> io::Result<()> {
    each_file(dir, &|file| {
        io::copy(&mut io::BufReader::with_capacity(1 << 20, file), &mut io::sink()).map(drop)
    })
}

/// Drops the written pages of the files under `dir` from the page cache, and starts to write the others.
pub fn evict_clean_pages(dir: &Path) -> io::Result<()> {
    each_file(dir, &|_file| {
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(_file, 0, None, rustix::fs::Advice::DontNeed)?;
        Ok(())
    })
}
