//! `pycluster-relay CONTROL LISTENER...`, where the arguments are file descriptors inherited from the
//! supervisor.

use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::process::ExitCode;

use pycluster_relay::relay::Relay;
use rustix::io::{FdFlags, fcntl_setfd};

fn main() -> ExitCode {
    let descriptors: Option<Vec<OwnedFd>> = std::env::args().skip(1).map(|arg| inherit_fd(&arg)).collect();
    let Some((control, listeners)) = descriptors.as_deref().and_then(<[OwnedFd]>::split_first) else {
        eprintln!(
            "usage: pycluster-relay CONTROL LISTENER... (each argument is the number of an open file \
             descriptor)"
        );
        return ExitCode::from(2);
    };
    match Relay::new(control, listeners).and_then(|mut relay| relay.run()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("relay failed: {error}");
            ExitCode::FAILURE
        }
    }
}

fn inherit_fd(arg: &str) -> Option<OwnedFd> {
    let number: RawFd = arg.parse().ok().filter(|number| *number > 2)?;
    // SAFETY: the parent process passes ownership of the descriptor and lists it only once. If it is not
    // open, `fcntl_setfd` fails and the descriptor is forgotten without being closed. Nothing else has been
    // opened yet that could reuse its number.
    let descriptor = unsafe { OwnedFd::from_raw_fd(number) };
    if fcntl_setfd(&descriptor, FdFlags::CLOEXEC).is_err() {
        std::mem::forget(descriptor);
        return None;
    }
    Some(descriptor)
}
