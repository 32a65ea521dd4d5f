//! Metrics of this process on Linux, under the usual names. Other systems have none.

#[cfg(target_os = "linux")]
use procfs::process::{LimitValue, Process};

use super::Exposition;

/// Adds the memory, CPU time, threads, file descriptors and start time of this process. Values that
/// cannot be read are left out.
#[cfg(target_os = "linux")]
#[expect(clippy::cast_precision_loss, reason = "these numbers are below 2^52")]
pub fn measure_process(out: &mut Exposition) {
    let Ok(process) = Process::myself() else {
        return;
    };
    if let Some(bytes) = resident_bytes() {
        let help = "Resident memory of the process, in bytes";
        out.gauge("process_resident_memory_bytes", help, bytes);
    }
    if let Ok(stat) = process.stat() {
        let seconds = |ticks| ticks as f64 / procfs::ticks_per_second() as f64;
        let help = "Virtual memory of the process, in bytes";
        out.gauge("process_virtual_memory_bytes", help, stat.vsize as f64);
        let help = "User and system processor time of the process, in seconds";
        let cpu = std::time::Duration::from_secs_f64(seconds(stat.utime + stat.stime));
        out.count_seconds("process_cpu_seconds", help, cpu);
        let help = "Number of threads of the process";
        out.gauge("process_threads", help, stat.num_threads as f64);
        if let Ok(boot_s) = procfs::boot_time_secs() {
            let help = "Start time of the process, in seconds since 1970";
            let start_s = boot_s as f64 + seconds(stat.starttime);
            out.gauge("process_start_time_seconds", help, start_s);
        }
    }
    if let Ok(open) = process.fd_count() {
        let help = "Number of open files and sockets";
        out.gauge("process_open_fds", help, open as f64);
    }
    if let Ok(limits) = process.limits()
        && let LimitValue::Value(max) = limits.max_open_files.soft_limit
    {
        let help = "Greatest allowed number of open files and sockets";
        out.gauge("process_max_fds", help, max as f64);
    }
}

/// Returns the resident memory of this process in bytes, if the system reports it.
#[cfg(target_os = "linux")]
#[expect(clippy::cast_precision_loss, reason = "the number is below 2^52")]
#[must_use]
pub fn resident_bytes() -> Option<f64> {
    let kibibytes = Process::myself().ok()?.status().ok()?.vmrss?;
    Some(kibibytes as f64 * 1_024.0)
}

/// Adds nothing on this system.
#[cfg(not(target_os = "linux"))]
pub fn measure_process(_: &mut Exposition) {}

/// This system does not report it.
#[cfg(not(target_os = "linux"))]
#[must_use]
pub fn resident_bytes() -> Option<f64> {
    None
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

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
            "process_max_fds ",
            "process_threads ",
            "process_virtual_memory_bytes ",
        ] {
            assert!(text.contains(name), "{name} is not in {text}");
        }
    }
}
