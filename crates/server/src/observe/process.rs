//! Operating system information about this process and its machine.

use std::fs;

use rustix::system::{sysinfo, uname};

/// Returns the system name, release and architecture, like `uname -srm`.
pub(crate) fn system_name() -> String {
    let name = uname();
    let parts = [name.sysname(), name.release(), name.machine()];
    parts.map(|part| part.to_string_lossy().into_owned()).join(" ")
}

/// Returns the path of the executable, or an empty string if it is unavailable.
pub(crate) fn executable() -> String {
    std::env::current_exe().map_or_else(|_| String::new(), |path| path.display().to_string())
}

/// Returns the machine's total memory in bytes.
pub fn system_memory_bytes() -> u64 {
    let info = sysinfo();
    info.totalram as u64 * u64::from(info.mem_unit)
}

/// Returns the RSS of this process in bytes, including Python's memory, or 0 if it is unavailable.
pub(crate) fn resident_bytes() -> u64 {
    let pages = fs::read_to_string("/proc/self/statm").ok();
    let pages = pages.as_deref().and_then(|text| text.split(' ').nth(1)?.parse::<u64>().ok());
    pages.unwrap_or_default() * rustix::param::page_size() as u64
}

/// The scope of a CPU time measurement.
#[derive(Clone, Copy, Debug)]
pub enum CpuScope {
    Process,
    /// Child processes that have exited.
    Children,
    /// The calling thread, which is the one that serves clients.
    Thread,
}

/// CPU time in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct CpuTimes {
    pub system_s: f64,
    pub user_s: f64,
}

impl CpuTimes {
    /// Reads the CPU time used so far.
    pub fn read(scope: CpuScope) -> Self {
        let who = match scope {
            CpuScope::Process => libc::RUSAGE_SELF,
            CpuScope::Children => libc::RUSAGE_CHILDREN,
            CpuScope::Thread => libc::RUSAGE_THREAD,
        };
        let mut usage = std::mem::MaybeUninit::<libc::rusage>::zeroed();
        // SAFETY: an all-zero `rusage` is valid, and `getrusage` writes only to `usage`.
        let usage = unsafe {
            libc::getrusage(who, usage.as_mut_ptr());
            usage.assume_init()
        };
        let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
        Self { system_s: seconds(usage.ru_stime), user_s: seconds(usage.ru_utime) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_reports_memory_and_cpu_time() {
        assert!(resident_bytes() > 1 << 20);
        assert!(system_memory_bytes() > resident_bytes());
        let (all, thread) = (CpuTimes::read(CpuScope::Process), CpuTimes::read(CpuScope::Thread));
        assert!(thread.user_s <= all.user_s + 0.01);
        assert!(system_name().starts_with("Linux "));
    }
}
