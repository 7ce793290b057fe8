//! Tests of the crate's public API. `tests/differential/test_json_model.py` compares the commands with a model.

mod cbor;
mod fuzz;
mod large_documents;
mod limits;

use pycluster_json::{Document, Path};

/// A seeded xorshift generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 16) as usize % bound
    }

    fn choose<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }
}

fn document(text: &str) -> Document {
    Document::parse(text.as_bytes()).unwrap()
}

fn path(text: &str) -> Path {
    Path::parse(text).unwrap()
}

fn text_of(document: &Document) -> &str {
    str::from_utf8(document.root().as_json()).unwrap()
}
