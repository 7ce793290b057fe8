//! The format of the passed state. A message's body is a [`PortRecord`] and a list of [`ClientRecord`]s, encoded
//! with Borsh. Times are monotonic microseconds, which all processes of a host share.

use std::io::{self, ErrorKind, Read, Write};

use borsh::{BorshDeserialize, BorshSerialize};
use pycluster_resp::Protocol;
use pycluster_resp::memcached_binary::RequestId;
use pycluster_resp::slot::SlotIndex;

use crate::backend::{Digest, Lane, Profile};
use crate::client::{
    Blocking, Encoding, Kind, QueuedCommands, ReplyMode, Role, Scope, SessionState, State, TrackingOptions,
};
use crate::routes::Route;

/// Must change whenever anything in this file changes the encoding. Proxies of different versions pass no client.
pub(super) const VERSION: u32 = 1;

/// An index into [`ClientRecord::links`]. An index beyond the end stands for a closed link.
pub(crate) type LinkIndex = usize;

/// Encodes a struct as its fields. This replaces Borsh's derive macro, so that the format stays in one file.
/// A field after `without` is not encoded, and is decoded as its default.
macro_rules! encode_fields {
    ($name:ident { $($field:ident),+ } $(without $omitted:ident)?) => {
        impl BorshSerialize for $name {
            fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
                $(self.$field.serialize(writer)?;)+
                Ok(())
            }
        }

        impl BorshDeserialize for $name {
            fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
                Ok(Self { $($field: BorshDeserialize::deserialize_reader(reader)?,)+ $($omitted: Default::default())? })
            }
        }
    };
}

/// Defines a struct that is encoded as its fields.
macro_rules! record {
    ($(#[$doc:meta])* $name:ident { $($(#[$field_doc:meta])* $field:ident: $type:ty,)+ }) => {
        $(#[$doc])*
        pub(crate) struct $name {
            $($(#[$field_doc])* pub $field: $type,)+
        }

        encode_fields!($name { $($field),+ });
    };
}

/// Encodes a type as another one, given the conversions in both directions.
macro_rules! encode_as {
    ($name:ty, $plain:ty, $encode:expr, $decode:expr) => {
        impl BorshSerialize for $name {
            fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
                let encode: fn($name) -> $plain = $encode;
                encode(*self).serialize(writer)
            }
        }

        impl BorshDeserialize for $name {
            fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
                let decode: fn($plain) -> Option<$name> = $decode;
                let invalid =
                    || io::Error::new(ErrorKind::InvalidData, concat!("invalid ", stringify!($name)));
                decode(BorshDeserialize::deserialize_reader(reader)?).ok_or_else(invalid)
            }
        }
    };
}

/// Encodes each value of an enum as a number.
macro_rules! encode_variants {
    ($name:ty { $($number:literal => { $($value:tt)+ },)+ }) => {
        encode_as!(
            $name,
            u8,
            |value| match value {
                $($($value)+ => $number,)+
            },
            |number| match number {
                $($number => Some($($value)+),)+
                _ => None,
            }
        );
    };
}

record! {
    /// The state that belongs to no client.
    PortRecord {
        last_client_id: u64,
        /// The scripts that no earlier message had, each with the incarnation that has accepted it.
        scripts: Vec<(Vec<u8>, Option<u64>)>,
    }
}

record! {
    /// A client, without its sockets.
    ClientRecord {
        id: u64,
        created_us: u64,
        active_us: u64,
        protocol: ProtocolRecord,
        /// The client has sent nothing yet, so it may still begin a TLS handshake.
        is_transport_unknown: bool,
        is_granted: bool,
        is_before_first_request: bool,
        is_logging_in: bool,
        profile: Profile,
        input: Vec<u8>,
        output: Vec<u8>,
        /// A hash of the primaries and their slots.
        routes_hash: u64,
        /// If the client has written since its last WAIT, whether the primaries have stayed the same since.
        has_confirmable_writes: Option<bool>,
        operations: Vec<OperationRecord>,
        /// The operations from this index are the parts of a WAIT.
        wait_start: Option<usize>,
        state: Option<StateRecord>,
        dedicated: Option<DedicatedRecord>,
        links: Vec<LinkRecord>,
    }
}

impl ClientRecord {
    pub(super) fn socket_count(&self) -> usize {
        1 + self.links.len()
    }
}

record! {
    /// A `ClientState`.
    StateRecord {
        name: Vec<u8>,
        library_name: Vec<u8>,
        library_version: Vec<u8>,
        transaction: Option<QueuedCommands>,
        /// The slot of the watched keys, and their link.
        watch: Option<(Option<u16>, LinkIndex)>,
        subscriptions: Option<[indexmap::IndexSet<Vec<u8>>; 3]>,
        tracking: Option<TrackingRecord>,
    }
}

record! {
    /// The tracking state of a cache port's client.
    TrackingRecord {
        options: TrackingOptions,
        has_caching: bool,
        is_redirect_broken: bool,
        has_redirect_target: bool,
        links: Vec<LinkIndex>,
    }
}

record! {
    /// The part of a client that exists only at a Redis port.
    DedicatedRecord {
        state: SessionState,
        link: LinkIndex,
        node_id: u64,
        is_ready: bool,
        is_tunnel: bool,
    }
}

record! {
    /// An operation whose reply has not been passed on.
    OperationRecord {
        prefix: Vec<u8>,
        prefix_replies: u32,
        body: Vec<u8>,
        arg_count: usize,
        route: Route,
        kind: Kind,
        scope: Scope,
        lane: Lane,
        is_barrier: bool,
        needs_round: bool,
        runs_script: bool,
        encoding: Encoding,
        state: State,
        reply: Vec<u8>,
        /// The session ID and the sequence number.
        token: Option<([u8; 16], u64)>,
        token_shard_id: u64,
        deadline_us: Option<u64>,
        is_expired: bool,
        may_have_run: bool,
        details: Option<DetailsRecord>,
    }
}

record! {
    /// The `Details` of an operation.
    DetailsRecord {
        blocking: Option<Blocking>,
        watch_link: Option<LinkIndex>,
        scripts: Vec<Digest>,
        has_caching: bool,
        ask: Option<Route>,
        is_rerouted: bool,
        failure: String,
    }
}

record! {
    /// A link that belongs to one client.
    LinkRecord {
        lane: Lane,
        node_id: u64,
        input: Vec<u8>,
        output: Vec<u8>,
        /// For each awaited reply, the index of its operation unless it is discarded, and its leading replies.
        pending: Vec<(Option<u32>, u32)>,
        unsent: usize,
        leading_error: Option<Vec<u8>>,
        awaits_handshake: bool,
        setup_replies: usize,
        is_tracking: bool,
        expects_stream: bool,
        has_published_notice: bool,
        blocked_until_us: u64,
        active_us: u64,
    }
}

/// Wraps a type of another crate, so that it can be encoded.
#[derive(Clone, Copy)]
pub(crate) struct ProtocolRecord(pub Protocol);

encode_fields!(Profile { credentials, certificate_users, database, is_resp3, is_for_logins } without needs_credentials);
encode_fields!(Blocking { args, timeout_index, is_in_seconds, deadline_us, sent_us, is_shortened });
encode_fields!(QueuedCommands { commands, bytes, is_aborted });
encode_fields!(TrackingOptions { redirect, is_broadcast, is_opt_in, is_opt_out, is_no_loop, prefixes });
encode_fields!(SessionState {
    id,
    profile,
    name,
    library_name,
    library_version,
    reply_mode,
    modes,
    tracking,
    caching,
    subscriptions,
    transaction,
    is_watching
});

encode_variants!(ProtocolRecord {
    0 => { ProtocolRecord(Protocol::Resp2) },
    1 => { ProtocolRecord(Protocol::Resp3) },
    2 => { ProtocolRecord(Protocol::Memcached) },
    3 => { ProtocolRecord(Protocol::MemcachedBinary) },
});
encode_variants!(ReplyMode {
    0 => { ReplyMode::On },
    1 => { ReplyMode::Off },
    2 => { ReplyMode::Skip },
});
encode_variants!(Lane {
    0 => { Lane::Shared },
    1 => { Lane::Private },
    2 => { Lane::Subscription },
    3 => { Lane::Dedicated },
});
encode_variants!(State {
    0 => { State::Waiting },
    1 => { State::Sent },
    2 => { State::Done },
});
encode_variants!(Kind {
    0 => { Kind::Read },
    1 => { Kind::Write },
    2 => { Kind::Idempotent },
    3 => { Kind::Publish },
    4 => { Kind::Unrepeatable },
});
encode_variants!(Role {
    0 => { Role::Plain },
    1 => { Role::Queued },
    2 => { Role::Session },
    3 => { Role::Subscription },
    4 => { Role::Info { has_proxy_section: false } },
    5 => { Role::Info { has_proxy_section: true } },
    6 => { Role::Wait },
    7 => { Role::Sync },
    8 => { Role::Shutdown },
});

encode_as!(
    Route,
    (u8, u64),
    |route| match route {
        Route::Slot(slot) => (0, slot.get().into()),
        Route::Shard(id) => (1, id),
        Route::Node(id) => (2, id),
        Route::Home => (3, 0),
        Route::Any => (4, 0),
    },
    |(tag, value)| match tag {
        0 => SlotIndex::new(value.try_into().ok()?).map(Route::Slot),
        1 => Some(Route::Shard(value)),
        2 => Some(Route::Node(value)),
        3 => Some(Route::Home),
        4 => Some(Route::Any),
        _ => None,
    }
);
encode_as!(
    Scope,
    (u8, u16),
    |scope| match scope {
        Scope::None => (0, 0),
        Scope::Slot(slot) => (1, slot.get()),
        Scope::All => (2, 0),
    },
    |(tag, slot)| match tag {
        0 => Some(Scope::None),
        1 => SlotIndex::new(slot).map(Scope::Slot),
        2 => Some(Scope::All),
        _ => None,
    }
);
encode_as!(
    Encoding,
    (u8, Role, u8, [u8; 4]),
    |encoding| match encoding {
        Encoding::Verbatim => (0, Role::Plain, 0, [0; 4]),
        Encoding::Memcached(request) => (1, Role::Plain, request.opcode, request.opaque),
        Encoding::Discarded => (2, Role::Plain, 0, [0; 4]),
        Encoding::Observed(role) => (3, role, 0, [0; 4]),
    },
    |(tag, role, opcode, opaque)| match tag {
        0 => Some(Encoding::Verbatim),
        1 => Some(Encoding::Memcached(RequestId { opcode, opaque })),
        2 => Some(Encoding::Discarded),
        3 => Some(Encoding::Observed(role)),
        _ => None,
    }
);

#[cfg(test)]
mod tests {
    use super::*;

    /// A proxy receives its clients from the previous release, which may use another version of Borsh.
    #[test]
    fn encoding_of_numbers_lists_and_options_is_stable() {
        let scripts = vec![(b"a".to_vec(), Some(3)), (Vec::new(), None)];
        let encoded = borsh::to_vec(&PortRecord { last_client_id: 0x0102, scripts }).unwrap();
        let fields: [&[u8]; 6] = [
            b"\x02\x01\0\0\0\0\0\0",
            b"\x02\0\0\0",
            b"\x01\0\0\0a",
            b"\x01\x03\0\0\0\0\0\0\0",
            b"\0\0\0\0",
            b"\0",
        ];
        assert_eq!((VERSION, encoded), (1, fields.concat()));
    }
}
