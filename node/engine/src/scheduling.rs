//! What the serving thread asks of the kernel's scheduler.

use std::io;

/// Less than the least that the kernel gives by itself, 700 us, and long enough for switches to cost next to nothing.
const SLICE_NS: u64 = 500_000;

/// Let the calling thread run in short slices. Its share of a core stays the same; but when a request wakes it, it comes
/// before those with longer ones, instead of waiting for the end of theirs. Threads that it starts have the usual ones.
///
/// A thread that was given a policy or a priority of its own is left as it is. Linux before 6.12 ignores the wish.
///
/// # Errors
/// The system refused, as a sandbox may.
pub fn ask_for_short_slices() -> io::Result<()> {
    let mut attributes = attributes()?;
    if attributes.sched_policy != libc::SCHED_OTHER as u32 || attributes.sched_nice < 0 {
        return Ok(());
    }
    attributes.sched_runtime = SLICE_NS;
    attributes.sched_flags = libc::SCHED_FLAG_RESET_ON_FORK as u64;
    // SAFETY: the kernel reads a struct of the size that it has written into it itself.
    checked(unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) })
}

fn attributes() -> io::Result<libc::sched_attr> {
    // SAFETY: the struct is all numbers, and the kernel writes no more than the size that it is told.
    unsafe {
        let mut attributes: libc::sched_attr = std::mem::zeroed();
        let bytes = size_of::<libc::sched_attr>() as libc::c_uint;
        checked(libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, bytes, 0))?;
        Ok(attributes)
    }
}

fn checked(result: libc::c_long) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use std::thread::spawn;

    use super::*;

    fn slice_ns() -> u64 {
        attributes().unwrap().sched_runtime
    }

    #[test]
    fn only_the_thread_that_asks_has_short_slices_and_it_stays_as_nice_as_it_was() {
        let asking = spawn(|| {
            let usual_ns = slice_ns();
            rustix::process::setpriority_process(None, 19).unwrap();
            ask_for_short_slices().unwrap();
            // A kernel that knows no such wish shows no slices.
            assert_eq!(slice_ns(), if usual_ns == 0 { 0 } else { SLICE_NS });
            assert_eq!(attributes().unwrap().sched_nice, 19);
            assert_eq!(spawn(slice_ns).join().unwrap(), usual_ns);
        });
        asking.join().unwrap();
    }
}
