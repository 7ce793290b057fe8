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

pub(crate) enum Args<'py> {
    Tuple(Bound<'py, PyTuple>),
    /// The name of a command whose only argument is the key.
    Name(&'static [u8]),
}

pub(crate) struct Command<'py> {
    pub(crate) args: Args<'py>,
    pub(crate) key: Object<'py>,
    pub(crate) binary: bool,
    pub(crate) needs_token: bool,
    /// Whether the command gets a token if any command needs one.
    pub(crate) is_token_eligible: bool,
}

/// A session's ID and the sequence number of the first command.
pub(crate) type Tokens<'py> = (Object<'py>, usize);

/// Returns the commands of a list of requests, of `KeyReads` or of `KeyUnlinks`.
pub(crate) fn commands_of<'py>(
    requests: &Object<'py>,
    covers_overwrites: bool,
) -> Result<Vec<Command<'py>>, Stop> {
    static KEY_READS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    static KEY_UNLINKS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let py = requests.py();
    let items_of = |list: &Object<'py>| {
        let list = list.cast_exact::<PyList>()?;
        if list.len() <= COMMANDS_MAX { Ok(list.iter()) } else { Err(Stop::Unsupported) }
    };
    for (class, class_name, name, is_write) in
        [(&KEY_READS, "KeyReads", "GET", false), (&KEY_UNLINKS, "KeyUnlinks", "UNLINK", true)]
    {
        if requests.get_type().is(class.import(py, "pycluster.client.protocol.request", class_name)?) {
            let command = |key| Command {
                args: Args::Name(name.as_bytes()),
                key,
                binary: true,
                needs_token: is_write,
                is_token_eligible: is_write,
            };
            return Ok(items_of(&requests.getattr(intern!(py, "keys"))?)?.map(command).collect());
        }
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
        let len = match &self.args {
            Args::Tuple(args) => args.len(),
            Args::Name(_) => 2,
        };
        if let Some((id, first)) = tokens.filter(|_| self.is_token_eligible) {
            push_header(buffer, b'*', len + TOKEN_ARGS)?;
            push_bulk(buffer, b"ONCE")?;
            push_argument(buffer, id)?;
            for sequence in [first + position, *first] {
                push_bulk(buffer, itoa::Buffer::new().format(sequence).as_bytes())?;
            }
        } else {
            push_header(buffer, b'*', len)?;
        }
        match &self.args {
            Args::Tuple(args) => {
                args.iter_borrowed().try_for_each(|argument| push_argument(buffer, &argument))
            }
            Args::Name(name) => {
                push_bulk(buffer, name)?;
                push_argument(buffer, &self.key)
            }
        }
    }
}
