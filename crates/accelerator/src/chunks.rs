//! The commands of `Transport.send_chunk`, which are encoded without a `FanOut`.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyList, PyTuple};

use crate::commands::TOKEN_ARGS;
use crate::encoding::{push_argument, push_bulk, push_header};
use crate::requests::RequestFields;
use crate::{Object, Stop};

/// Above this number of commands, the fixed cost of a `FanOut` is negligible.
const COMMANDS_MAX: usize = 1_000;

pub(crate) struct Command<'py> {
    /// `None` stands for a GET of the key.
    pub(crate) args: Option<Bound<'py, PyTuple>>,
    pub(crate) key: Object<'py>,
    pub(crate) binary: bool,
    pub(crate) needs_token: bool,
    /// Whether the command gets a token if any command needs one.
    pub(crate) is_token_eligible: bool,
}

/// A session's ID and the sequence number of the first command.
pub(crate) type Tokens<'py> = (Object<'py>, usize);

/// Returns the commands of a list of requests, or of `KeyReads`.
pub(crate) fn commands_of<'py>(
    requests: &Object<'py>,
    covers_overwrites: bool,
) -> Result<Vec<Command<'py>>, Stop> {
    static KEY_READS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let py = requests.py();
    let items_of = |list: &Object<'py>| {
        let list = list.cast_exact::<PyList>()?;
        if list.len() <= COMMANDS_MAX { Ok(list.iter()) } else { Err(Stop::Unsupported) }
    };
    if requests.get_type().is(KEY_READS.import(py, "pycluster.client.protocol.request", "KeyReads")?) {
        let read =
            |key| Command { args: None, key, binary: true, needs_token: false, is_token_eligible: false };
        return Ok(items_of(&requests.getattr(intern!(py, "keys"))?)?.map(read).collect());
    }
    items_of(requests)?
        .map(|request| request.cast::<RequestFields>()?.borrow().to_command(py, covers_overwrites))
        .collect()
}

impl Command<'_> {
    /// Appends the command, which is at `position` in its chunk.
    pub(crate) fn encode(
        &self,
        buffer: &mut Vec<u8>,
        position: usize,
        tokens: Option<&Tokens<'_>>,
    ) -> Result<(), Stop> {
        let Some(args) = &self.args else {
            push_header(buffer, b'*', 2)?;
            push_bulk(buffer, b"GET")?;
            return push_argument(buffer, &self.key);
        };
        if let Some((id, first)) = tokens.filter(|_| self.is_token_eligible) {
            push_header(buffer, b'*', args.len() + TOKEN_ARGS)?;
            push_bulk(buffer, b"ONCE")?;
            push_argument(buffer, id)?;
            for sequence in [first + position, *first] {
                push_bulk(buffer, itoa::Buffer::new().format(sequence).as_bytes())?;
            }
        } else {
            push_header(buffer, b'*', args.len())?;
        }
        args.iter_borrowed().try_for_each(|argument| push_argument(buffer, &argument))
    }
}
