//! The read-only subcommands ACL CAT, DRYRUN and GENPASS.

use pycluster_protocol::{CATEGORY_NAMES, CommandError};
use pycluster_resp::truncate_at_nul;
use pycluster_server::acl::{Request, find_category};
use pycluster_system::clock::random_bytes;

use crate::call::{Call, CommandResult};

/// The default and maximum size of a generated password, in bits.
const PASSWORD_BITS_DEFAULT: i64 = 256;
const PASSWORD_BITS_MAX: i64 = 4_096;
/// Maximum number of bytes of a category name that an error message quotes.
const QUOTED_BYTES_MAX: usize = 128;

/// ACL CAT [category]
pub(super) fn cat(call: &mut Call<'_>) -> CommandResult {
    let name = match call.args.len() {
        2 => {
            call.reply.array(CATEGORY_NAMES.len());
            CATEGORY_NAMES.iter().for_each(|(_, name)| call.reply.bulk(name.as_bytes()));
            return Ok(());
        }
        3 => call.args.get(2),
        _ => return Err(CommandError::unknown_subcommand_or_arity("ACL", call.args.get(1))),
    };
    let Some(category) = find_category(name) else {
        let quoted = &truncate_at_nul(name)[..truncate_at_nul(name).len().min(QUOTED_BYTES_MAX)];
        return Err(CommandError::with_quoted_input("ERR Unknown category '", quoted, "'"));
    };
    let found: Vec<_> =
        call.server.commands.registry.all().filter(|spec| spec.categories().contains(category)).collect();
    call.reply.array(found.len());
    found.iter().for_each(|spec| call.reply.bulk(spec.name.as_bytes()));
    Ok(())
}

/// ACL DRYRUN username command [arg ...]
pub(super) fn dryrun(call: &mut Call<'_>) -> CommandResult {
    let (name, args) = (call.args.get(2), call.server.commands.registry.without_token(call.args.skip(3)));
    let Some(user) = call.server.access.users.get(name) else {
        return Err(CommandError::with_quoted_input("ERR User '", name, "' not found"));
    };
    let entry = call.server.commands.registry.find(args.get(0));
    let entry = match entry {
        Some(entry) if entry.spec.subcommands_count > 0 && args.len() > 1 => {
            call.server.commands.registry.find_subcommand(entry, args.get(1))
        }
        entry => entry,
    };
    let Some(entry) = entry else {
        return Err(CommandError::with_quoted_input("ERR Command '", args.get(0), "' not found"));
    };
    if !entry.spec.accepts_arg_count(args.len()) {
        return Err(CommandError::wrong_arity(entry.spec.name));
    }
    let db_count = call.keys.keyspace.database_count();
    match user.check(&Request::new(entry, args, call.session.db, db_count)) {
        Ok(()) => call.reply.ok(),
        Err(denial) => call.reply.bulk(&denial.verbose_message(user, entry.spec, args)),
    }
    Ok(())
}

/// ACL GENPASS [bits]
pub(super) fn genpass(call: &mut Call<'_>) -> CommandResult {
    let bits = match call.args.len() {
        2 => PASSWORD_BITS_DEFAULT,
        3 => call.parse_integer(2)?,
        _ => return Err(CommandError::unknown_subcommand_or_arity("ACL", call.args.get(1))),
    };
    if !(1..=PASSWORD_BITS_MAX).contains(&bits) {
        return Err(CommandError::new(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to \
             {PASSWORD_BITS_MAX}"
        )));
    }
    let digits = (bits as usize).div_ceil(4);
    let mut bytes = vec![0; digits.div_ceil(2)];
    random_bytes(&mut bytes);
    let password: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    call.reply.bulk(&password.as_bytes()[..digits]);
    Ok(())
}
