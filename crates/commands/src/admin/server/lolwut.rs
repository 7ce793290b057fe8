//! LOLWUT.

use pycluster_protocol::{Flags, Group};
use pycluster_system::version::SERVER_NAME;

use crate::Command;
use crate::call::{Call, CommandResult};

/// LOLWUT [VERSION version]
fn lolwut(call: &mut Call<'_>) -> CommandResult {
    if call.args.len() > 2 && call.is_keyword(1, "VERSION") {
        call.parse_integer(2)?;
    }
    // Sierpinski's triangle: the first rows of Pascal's triangle, with the odd numbers marked.
    let mut art = String::new();
    for row in 0u32..16 {
        art.push_str(&" ".repeat(15 - row as usize));
        for column in 0..=row {
            art.push_str(if column & !row == 0 { "* " } else { "  " });
        }
        art.push('\n');
    }
    art.push_str(&format!("\n{SERVER_NAME} ver. {}\n", env!("CARGO_PKG_VERSION")));
    call.reply.verbatim(art.as_bytes());
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("lolwut", -1, Group::Server, lolwut)
    .flags(Flags::READONLY.union(Flags::FAST))
    .usage("[VERSION version]")
    .with_docs("5.0.0", "Print ASCII art and the server version.")];
