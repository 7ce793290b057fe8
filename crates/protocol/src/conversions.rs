//! Converts the errors of the data structures to error replies.

use pycluster_json::{EditError, ParseError, PathError, TooLarge};
use pycluster_store::keyspace::WrongType;

use super::CommandError;

impl From<WrongType> for CommandError {
    #[inline]
    fn from(_: WrongType) -> Self {
        Self::WRONG_TYPE
    }
}

macro_rules! convert_errors {
    ($($error:ty),*) => {$(
        impl From<$error> for CommandError {
            #[cold]
            fn from(error: $error) -> Self {
                Self::new(format!("ERR {error}"))
            }
        }
    )*};
}

convert_errors!(EditError, ParseError, PathError, TooLarge, pycluster_search::Error);
