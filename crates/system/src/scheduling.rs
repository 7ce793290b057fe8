//! Kernel scheduler settings for the event-loop thread.

use std::io;

/// Shorter than the kernel's smallest default time slice (700 us), but long enough that context switches cost
/// very little.
const SLICE_NS: u64 = 500_000;

/// Requests a short time slice for the calling thread. Its CPU share is unchanged, but when woken by a
/// request, the thread preempts other threads with longer slices instead of waiting for them. Threads that it
/// spawns get the default slice.
///
/// A thread with a non-default policy or a raised priority is left unchanged. Linux before 6.12 ignores the
/// request.
///
/// # Errors
///
/// Returns an error if the system call is denied, for example by a sandbox.
pub fn request_short_time_slice() -> io::Result<()> {
    let mut attributes = get_sched_attr()?;
    if attributes.sched_policy != libc::SCHED_OTHER as u32 || attributes.sched_nice < 0 {
        return Ok(());
    }
    attributes.sched_runtime = SLICE_NS;
    attributes.sched_flags = libc::SCHED_FLAG_RESET_ON_FORK as u64;
    // SAFETY: `attributes` is a live `sched_attr`, and the kernel reads only `attributes.size` bytes, which
    // `sched_getattr` set to at most the size of the struct.
    check_syscall(unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) })
}

fn get_sched_attr() -> io::Result<libc::sched_attr> {
    // SAFETY: `sched_attr` contains only integers, so all zeros is a valid value. The kernel writes at most
    // `bytes` bytes, the size of the struct.
    unsafe {
        let mut attributes: libc::sched_attr = std::mem::zeroed();
        let bytes = size_of::<libc::sched_attr>() as libc::c_uint;
        check_syscall(libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, bytes, 0))?;
        Ok(attributes)
    }
}

fn check_syscall(result: libc::c_long) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use std::thread::spawn;

    use super::*;

    fn slice_ns() -> u64 {
        get_sched_attr().unwrap().sched_runtime
    }

    #[test]
    fn short_time_slice_applies_only_to_the_calling_thread() {
        let thread = spawn(|| {
            let default_ns = slice_ns();
            rustix::process::setpriority_process(None, 19).unwrap();
            request_short_time_slice().unwrap();
            // A kernel without custom time slices reports 0.
            assert_eq!(slice_ns(), if default_ns == 0 { 0 } else { SLICE_NS });
            assert_eq!(get_sched_attr().unwrap().sched_nice, 19);
            assert_eq!(spawn(slice_ns).join().unwrap(), default_ns);
        });
        thread.join().unwrap();
    }
}
