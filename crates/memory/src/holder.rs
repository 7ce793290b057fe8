//! The memory holder: a helper process that shares this process's address space, so that a killed node's
//! sockets close immediately.
//!
//! The kernel frees a killed process's memory before it closes its file descriptors. That keeps sockets open
//! for about 100 ms per GB with normal pages, or 10 ms with huge pages, which delays failure detection.
//! Memory that is shared with the holder is instead freed when the holder exits, right after the node.

use std::ffi::{c_int, c_long, c_uint, c_void};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::{io, ptr};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous, munmap};
use rustix::process::{PidfdFlags, getpid, pidfd_open};

/// Stack size of the holder. It needs only a few hundred bytes, and untouched pages use no memory.
const STACK_BYTES: usize = 64 << 10;

/// Starts the memory holder and returns its pid. The holder becomes a child of this process's parent, which
/// reaps the holder.
///
/// # Errors
/// If the kernel is older than Linux 5.9, denies a system call or cannot create another process. Nothing is
/// changed in that case.
pub fn start_memory_holder() -> io::Result<i32> {
    // Closes nothing. This only checks that the holder will be able to close its copies of this process's
    // sockets.
    close_range(c_uint::MAX, c_uint::MAX)?;
    let pidfd = pidfd_open(getpid(), PidfdFlags::empty())?;
    let protection = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: the address is null and `MAP_FIXED` is not set, so the kernel creates a new mapping that
    // overlaps no existing memory.
    let stack = unsafe { mmap_anonymous(ptr::null_mut(), STACK_BYTES, protection, MapFlags::PRIVATE) }?;
    // Signal handlers must not run in the holder, because it shares this process's memory. Start it with all
    // signals blocked.
    let mut old_mask = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: both signal sets are locals that are initialised before they are read. `holder_main` is safe to
    // run under `CLONE_VM`, because it only makes system calls and never allocates, locks or panics. Its
    // stack is a dedicated, page-aligned mapping that grows down from the end and is never unmapped once the
    // holder runs. The pidfd is passed by value, so the holder borrows nothing from this frame.
    let pid = unsafe {
        let mut all_signals = MaybeUninit::<libc::sigset_t>::uninit();
        libc::sigfillset(all_signals.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_SETMASK, all_signals.as_ptr(), old_mask.as_mut_ptr());
        let flags = libc::CLONE_VM | libc::CLONE_PARENT | libc::SIGCHLD;
        let pid = libc::clone(
            holder_main,
            stack.byte_add(STACK_BYTES),
            flags,
            pidfd.as_raw_fd() as usize as *mut c_void,
        );
        let result = if pid < 0 { Err(io::Error::last_os_error()) } else { Ok(pid) };
        libc::pthread_sigmask(libc::SIG_SETMASK, old_mask.as_ptr(), ptr::null_mut());
        result
    };
    if pid.is_err() {
        // SAFETY: the stack was mapped above with this size, and `clone` failed, so no process is using it.
        let _ = unsafe { munmap(stack, STACK_BYTES) };
    }
    pid
}

/// The holder's entry point: closes all file descriptors except the pidfd, and waits for the node's process
/// to exit.
///
/// It shares thread-local storage with the thread that started it. It therefore only makes system calls that
/// leave `errno` unchanged on success, and must not allocate, lock or panic.
extern "C" fn holder_main(pidfd: *mut c_void) -> c_int {
    let pidfd = pidfd as usize as RawFd;
    // SAFETY: without `CLONE_FILES`, the descriptors are the holder's own copies, and it uses only the pidfd,
    // which stays open. The name is a NUL-terminated string. `exit_group` ends only the holder and does not
    // run the node's exit handlers.
    unsafe {
        if pidfd > 0 {
            let _ = close_range(0, pidfd as c_uint - 1);
        }
        let _ = close_range(pidfd as c_uint + 1, c_uint::MAX);
        libc::syscall(libc::SYS_prctl, libc::PR_SET_NAME as c_long, c"memory-keeper".as_ptr());
        let pidfd = BorrowedFd::borrow_raw(pidfd);
        // All signals are blocked, so this returns only when the node exits.
        let _ = poll(&mut [PollFd::from_borrowed_fd(pidfd, PollFlags::IN)], None);
        libc::syscall(libc::SYS_exit_group, 0 as c_long);
    }
    0
}

/// Closes this process's file descriptors from `first` to `last`, inclusive.
fn close_range(first: c_uint, last: c_uint) -> io::Result<()> {
    // SAFETY: the system call takes only integers, and callers pass only ranges that contain no descriptor in
    // use.
    let status = unsafe { libc::syscall(libc::SYS_close_range, first, last, 0 as c_uint) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
