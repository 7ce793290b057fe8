//! Safe wrappers for the dictionary functions of the C LZ4 library.
//!
//! The C library can use an indexed dictionary without copying its index. It therefore compresses a 500-byte
//! value in about 1 µs, whereas `lz4_flex` indexes the dictionary for every value and needs about 16 µs.

use std::ffi::{c_char, c_int, c_void};
use std::mem::MaybeUninit;

// `lz4-sys` builds and links the library, but does not declare the functions below.
use lz4_sys as _;

/// LZ4 can refer back at most this many bytes.
pub(crate) const DICTIONARY_BYTES_MAX: usize = u16::MAX as usize;

/// The size of `LZ4_stream_t`: a 16 KiB hash table and four words.
pub(crate) const STREAM_BYTES: usize = (16 << 10) + 32;

/// Storage for an `LZ4_stream_t`.
#[repr(C, align(8))]
struct Stream(MaybeUninit<[u8; STREAM_BYTES]>);

unsafe extern "C" {
    fn LZ4_initStream(buffer: *mut c_void, size: usize) -> *mut Stream;
    fn LZ4_resetStream_fast(stream: *mut Stream);
    fn LZ4_loadDictSlow(stream: *mut Stream, dictionary: *const c_char, size: c_int) -> c_int;
    fn LZ4_attach_dictionary(stream: *mut Stream, dictionary: *const Stream);
    fn LZ4_compress_fast_continue(
        stream: *mut Stream,
        source: *const c_char,
        target: *mut c_char,
        source_size: c_int,
        target_capacity: c_int,
        acceleration: c_int,
    ) -> c_int;
    fn LZ4_decompress_safe_usingDict(
        source: *const c_char,
        target: *mut c_char,
        source_size: c_int,
        target_capacity: c_int,
        dictionary: *const c_char,
        dictionary_size: c_int,
    ) -> c_int;
}

fn new_stream() -> Box<Stream> {
    let mut stream = Box::new(Stream(MaybeUninit::uninit()));
    // SAFETY: the buffer is writable for the given size. The library returns null, without writing, if the
    // size or the alignment is insufficient.
    let initialised = unsafe { LZ4_initStream((&raw mut *stream).cast(), size_of::<Stream>()) };
    assert!(!initialised.is_null(), "the LZ4 library needs a larger stream");
    stream
}

fn length_of<T>(items: &[T]) -> c_int {
    c_int::try_from(items.len()).expect("values and dictionaries are far below 2 GiB")
}

/// A dictionary with its hash table.
pub(crate) struct Index {
    /// Points into `content`, whose buffer is never modified or reallocated.
    stream: Box<Stream>,
    content: Vec<u8>,
}

impl Index {
    pub(crate) fn new(content: Vec<u8>) -> Self {
        let mut stream = new_stream();
        // SAFETY: the stream is initialised, and `content` is readable for its length. The stream keeps a
        // pointer to `content`, which the result owns for as long as the stream exists.
        unsafe { LZ4_loadDictSlow(&raw mut *stream, content.as_ptr().cast(), length_of(&content)) };
        Self { stream, content }
    }

    pub(crate) fn content_len(&self) -> usize {
        self.content.len()
    }
}

/// The working memory for compression.
pub(crate) struct Encoder(Box<Stream>);

impl Encoder {
    pub(crate) fn new() -> Self {
        Self(new_stream())
    }

    /// Compresses `source` into one block and returns its length, or `None` if it does not fit into `target`.
    pub(crate) fn compress(&mut self, index: &Index, source: &[u8], target: &mut [u8]) -> Option<usize> {
        let stream = &raw mut *self.0;
        // SAFETY: both streams are initialised, and the lengths are those of the slices. The reset makes the
        // stream forget the pointers of the previous call, and is also valid after a failed call. The
        // attached dictionary is only read, and only until the compression returns.
        let length = unsafe {
            LZ4_resetStream_fast(stream);
            LZ4_attach_dictionary(stream, &raw const *index.stream);
            LZ4_compress_fast_continue(
                stream,
                source.as_ptr().cast(),
                target.as_mut_ptr().cast(),
                length_of(source),
                length_of(target),
                1,
            )
        };
        usize::try_from(length).ok().filter(|length| *length > 0)
    }
}

/// Decompresses `block` into `window[start..]`, where the dictionary is `window[..start]`. Returns the length of
/// the value, or `None` if the block is invalid or does not fit.
///
/// LZ4 is about twice as fast if the output directly follows the dictionary.
pub(crate) fn decompress(block: &[u8], window: &mut [u8], start: usize) -> Option<usize> {
    let (dictionary_size, capacity) = (length_of(&window[..start]), length_of(&window[start..]));
    let dictionary = window.as_mut_ptr();
    // SAFETY: the dictionary and the target are the two parts of `window`, and both pointers derive from it. This
    // function stays within the given lengths for any input.
    let length = unsafe {
        LZ4_decompress_safe_usingDict(
            block.as_ptr().cast(),
            dictionary.add(start).cast(),
            length_of(block),
            capacity,
            dictionary.cast(),
            dictionary_size,
        )
    };
    usize::try_from(length).ok()
}
