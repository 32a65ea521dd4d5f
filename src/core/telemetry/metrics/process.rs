//! Metrics of this process on Linux, under the usual names. Other systems have none.

use std::{fs, time::Duration};

use super::{Exposition, to_f64};

/// Linux reports times to programs in ticks of 1/100 s, whatever tick rate the kernel itself uses.
const TICKS_PER_SECOND: f64 = 100.0;

/// Adds the memory, processor time, threads, file descriptors and start time of this process.
/// Values that cannot be read are left out.
pub fn measure_process(out: &mut Exposition) {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    if let Some(bytes) = kibibytes(&status, "VmRSS:") {
        let help = "Resident memory of the process, in bytes";
        out.gauge("process_resident_memory_bytes", help, bytes);
    }
    if let Some(bytes) = kibibytes(&status, "VmSize:") {
        let help = "Virtual memory of the process, in bytes";
        out.gauge("process_virtual_memory_bytes", help, bytes);
    }
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    if let Some(used) = Stat::parse(&stat) {
        let help = "User and system processor time of the process, in seconds";
        out.count_seconds("process_cpu_seconds", help, used.cpu);
        out.gauge(
            "process_threads",
            "Number of threads of the process",
            used.threads,
        );
        if let Some(booted) = booted(&fs::read_to_string("/proc/stat").unwrap_or_default()) {
            let help = "Start time of the process, in seconds since 1970";
            let started = booted + used.started_after;
            out.gauge("process_start_time_seconds", help, started);
        }
    }
    if let Ok(open) = fs::read_dir("/proc/self/fd") {
        let help = "Number of open files and sockets";
        out.gauge("process_open_fds", help, to_f64(open.count()));
    }
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    if let Some(max) = max_files(&limits) {
        let help = "Greatest allowed number of open files and sockets";
        out.gauge("process_max_fds", help, max);
    }
}

/// Returns the resident memory of this process in bytes, if the system reports it.
#[must_use]
pub fn resident_bytes() -> Option<f64> {
    kibibytes(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

fn kibibytes(status: &str, name: &str) -> Option<f64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    let number: f64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(number * 1_024.0)
}

/// The values from `/proc/self/stat`.
#[derive(Debug, PartialEq)]
struct Stat {
    cpu: Duration,
    threads: f64,
    /// In seconds since the machine started.
    started_after: f64,
}

impl Stat {
    fn parse(stat: &str) -> Option<Self> {
        // The program name is in parentheses and may contain any character, also spaces and
        // parentheses.
        let (_, rest) = stat.rsplit_once(')')?;
        let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
        let number = |index: usize| fields.get(index)?.parse::<f64>().ok();
        let ticks = number(11)? + number(12)?;
        Some(Self {
            cpu: Duration::try_from_secs_f64(ticks / TICKS_PER_SECOND).ok()?,
            threads: number(17)?,
            started_after: number(19)? / TICKS_PER_SECOND,
        })
    }
}

fn booted(stat: &str) -> Option<f64> {
    let line = stat.lines().find_map(|line| line.strip_prefix("btime "))?;
    line.trim().parse().ok()
}

fn max_files(limits: &str) -> Option<f64> {
    let line = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_with_any_name_is_measured_correctly() {
        let stat = "7 (a ) b) R 1 7 7 0 -1 4194304 2 0 0 0 150 50 0 0 20 0 9 0 1200 1 1";
        let expected = Stat {
            cpu: Duration::from_secs(2),
            threads: 9.0,
            started_after: 12.0,
        };
        assert_eq!(Stat::parse(stat), Some(expected));
        assert_eq!(Stat::parse("nonsense"), None);
        let limits = "Limit  Soft Limit  Hard Limit  Units\nMax open files            1024                 4096                 files\n";
        assert_eq!(max_files(limits), Some(1_024.0));
        assert_eq!(kibibytes("VmRSS:\t  12 kB\n", "VmRSS:"), Some(12_288.0));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn all_process_metrics_are_present_on_linux() {
        let mut out = Exposition::default();
        measure_process(&mut out);
        let text = out.text().expect("writing to a string cannot fail");
        for name in [
            "process_resident_memory_bytes ",
            "process_cpu_seconds_total ",
            "process_start_time_seconds ",
            "process_open_fds ",
        ] {
            assert!(text.contains(name), "{name} is not in {text}");
        }
    }
}
