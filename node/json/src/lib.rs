//! JSON documents: the storage format, paths and edits. This crate does not depend on the engine.
