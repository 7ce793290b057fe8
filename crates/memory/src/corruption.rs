//! Stops the process when an allocator finds that its free lists have been overwritten.

use std::io::{Cursor, Write};

/// Reports an invalid link in the free block at `address`, and aborts.
///
/// Following the link would overwrite or hand out live data. A panic is not possible, because it allocates, and
/// the caller may hold the heap's lock.
#[cold]
#[inline(never)]
pub(crate) fn abort_on_invalid_link(address: usize) -> ! {
    let mut message = Cursor::new([0; 256]);
    // The message fits the buffer, and the process must abort even if its standard error is closed.
    let _ = writeln!(
        message,
        "pycluster: memory corruption: the free block at {address:#x} has an invalid link, probably after a buffer \
         overrun or a use after free. Aborting to protect the data; please report this bug."
    );
    let _ = rustix::io::write(std::io::stderr(), &message.get_ref()[..message.position() as usize]);
    std::process::abort()
}
