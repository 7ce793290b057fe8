//! Response frames, and the statuses that represent the engine's errors.
//!
//! The reply holds the opcode and opaque field of the current request, and a deferred reply keeps a copy, so
//! any error can be sent as a valid frame.

use super::HEADER_BYTES;
use crate::Reply;
use crate::memcached::{NOT_A_NUMBER_ERROR, TOO_LARGE_ERROR};

const RESPONSE_MAGIC: u8 = 0x81;

/// The fields that a response copies from its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestId {
    pub opcode: u8,
    pub opaque: [u8; 4],
}

/// The outcome of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u16)]
pub enum Status {
    #[default]
    Success = 0x00,
    NotFound = 0x01,
    Exists = 0x02,
    TooLarge = 0x03,
    InvalidArguments = 0x04,
    NotStored = 0x05,
    NotANumber = 0x06,
    AuthFailure = 0x20,
    AuthContinue = 0x21,
    UnknownCommand = 0x81,
    OutOfMemory = 0x82,
    TemporaryFailure = 0x86,
}

impl Status {
    /// Returns the message that memcached sends with this status.
    fn message(self) -> &'static [u8] {
        match self {
            Self::Success | Self::AuthContinue | Self::TemporaryFailure => b"",
            Self::NotFound => b"Not found",
            Self::Exists => b"Data exists for key.",
            Self::TooLarge => b"Too large.",
            Self::InvalidArguments => b"Invalid arguments",
            Self::NotStored => b"Not stored.",
            Self::NotANumber => b"Non-numeric server-side value for incr or decr",
            Self::AuthFailure => b"Auth failure.",
            Self::UnknownCommand => b"Unknown command",
            Self::OutOfMemory => b"Out of memory allocating item",
        }
    }
}

/// A response to the request that a [`Reply`] is answering.
#[derive(Clone, Copy, Debug, Default)]
pub struct Response<'a> {
    pub status: Status,
    pub cas: u64,
    pub extras: &'a [u8],
    pub key: &'a [u8],
    pub value: &'a [u8],
}

impl<'a> Response<'a> {
    /// Creates a response with memcached's message for `status`.
    pub fn from_status(status: Status) -> Self {
        Self { status, value: status.message(), ..Self::default() }
    }

    /// Creates a successful response that has only a value.
    pub fn with_value(value: &'a [u8]) -> Self {
        Self { value, ..Self::default() }
    }

    /// Creates the response for an engine error. An error without a memcached equivalent keeps its message.
    pub(crate) fn from_error(text: &'a [u8]) -> Self {
        let value = text.strip_prefix(b"ERR ").unwrap_or(text);
        let status = match value.split(|byte| *byte == b' ').next().unwrap_or_default() {
            _ if value == TOO_LARGE_ERROR.as_bytes() => return Self::from_status(Status::TooLarge),
            _ if value == NOT_A_NUMBER_ERROR.as_bytes() => return Self::from_status(Status::NotANumber),
            b"NOAUTH" | b"WRONGPASS" => return Self::from_status(Status::AuthFailure),
            b"OOM" => return Self::from_status(Status::OutOfMemory),
            b"NOPERM" | b"DENIED" => Status::AuthFailure,
            b"WRONGTYPE" => Status::InvalidArguments,
            _ => Status::TemporaryFailure,
        };
        Self { status, value, ..Self::default() }
    }

    /// Writes the response.
    #[inline]
    pub fn write(&self, reply: &mut Reply) {
        self.write_head(reply, self.value.len());
        reply.raw(self.value);
    }

    /// Writes the response without its value. The caller must append a value of `value_bytes` bytes.
    #[inline]
    pub fn write_head(&self, reply: &mut Reply, value_bytes: usize) {
        let body_bytes = self.extras.len() + self.key.len() + value_bytes;
        let mut header = [0; HEADER_BYTES];
        header[0] = RESPONSE_MAGIC;
        header[1] = reply.request.opcode;
        header[2..4].copy_from_slice(&(self.key.len() as u16).to_be_bytes());
        header[4] = self.extras.len() as u8;
        header[6..8].copy_from_slice(&(self.status as u16).to_be_bytes());
        header[8..12].copy_from_slice(&(body_bytes as u32).to_be_bytes());
        header[12..16].copy_from_slice(&reply.request.opaque);
        header[16..].copy_from_slice(&self.cas.to_be_bytes());
        reply.raw(&header);
        reply.raw(self.extras);
        reply.raw(self.key);
    }
}
