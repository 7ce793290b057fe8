//! A temporary file for the part of a length-prefixed snapshot that does not fit in memory.

use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, SyncSender, TryRecvError, channel, sync_channel};

use pycluster_system::waker::Waker;

/// Backpressure threshold: the walk pauses while this many bytes are queued for the file.
const UNWRITTEN_BYTES_MAX: usize = 16 << 20;
const READ_BYTES: u64 = 1 << 20;
const READ_AHEAD_CHUNKS: usize = 4;

/// The data thread's handle to the file, which its own thread first writes and then reads back. Dropping the
/// handle frees the file.
#[derive(Debug)]
pub(super) struct Spill {
    /// `None` once reading has begun.
    pieces: Option<Sender<Arc<Vec<u8>>>>,
    /// An empty chunk marks the end of the file.
    chunks: Receiver<io::Result<Vec<u8>>>,
    unwritten_bytes: Arc<AtomicUsize>,
}

impl Spill {
    /// Starts the thread, which creates the file in `directory` and signals `waker` on progress.
    pub(super) fn start(directory: &Path, waker: Option<Arc<Waker>>) -> io::Result<Self> {
        let (piece_sender, pieces) = channel();
        let (chunks, chunk_receiver) = sync_channel(READ_AHEAD_CHUNKS);
        let unwritten_bytes = Arc::<AtomicUsize>::default();
        let thread = SpillThread {
            path: directory.join(format!("temp-spill-{}.rdb", std::process::id())),
            pieces,
            chunks,
            unwritten_bytes: Arc::clone(&unwritten_bytes),
            waker,
        };
        std::thread::Builder::new().name("pycluster-spill".to_owned()).spawn(move || thread.run())?;
        Ok(Self { pieces: Some(piece_sender), chunks: chunk_receiver, unwritten_bytes })
    }

    /// Queues `bytes` for the file. Fails if an earlier write has failed.
    pub(super) fn write(&mut self, bytes: &Arc<Vec<u8>>) -> io::Result<()> {
        self.poll()?;
        self.unwritten_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        self.pieces.as_ref().and_then(|pieces| pieces.send(Arc::clone(bytes)).ok()).ok_or_else(thread_exited)
    }

    pub(super) fn unwritten_bytes(&self) -> usize {
        self.unwritten_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn is_full(&self) -> bool {
        self.unwritten_bytes() >= UNWRITTEN_BYTES_MAX
    }

    /// Ends the writing, and returns the file's next chunk if it is ready. An empty chunk marks the end.
    pub(super) fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.pieces = None;
        self.poll()
    }

    fn poll(&self) -> io::Result<Option<Vec<u8>>> {
        match self.chunks.try_recv() {
            Ok(chunk) => chunk.map(Some),
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => Err(thread_exited()),
        }
    }
}

fn thread_exited() -> io::Error {
    io::Error::other("the thread that writes the temporary file has exited")
}

struct SpillThread {
    path: PathBuf,
    pieces: Receiver<Arc<Vec<u8>>>,
    chunks: SyncSender<io::Result<Vec<u8>>>,
    unwritten_bytes: Arc<AtomicUsize>,
    waker: Option<Arc<Waker>>,
}

impl SpillThread {
    fn run(self) {
        if let Err(error) = self.write_and_read() {
            self.report(Err(io::Error::other(format!("cannot use {}: {error}", self.path.display()))));
            // End the backpressure, so that the next write finds the error.
            self.pieces.iter().for_each(|piece| self.record_written(&piece));
        }
    }

    fn write_and_read(&self) -> io::Result<()> {
        let mut file = File::options().read(true).write(true).create(true).truncate(true).open(&self.path)?;
        // No crash can leave a file without a name behind.
        fs::remove_file(&self.path)?;
        for piece in &self.pieces {
            let written = file.write_all(&piece);
            self.record_written(&piece);
            written?;
        }
        file.rewind()?;
        loop {
            let mut chunk = Vec::with_capacity(READ_BYTES as usize);
            let is_end = (&file).take(READ_BYTES).read_to_end(&mut chunk)? == 0;
            if !self.report(Ok(chunk)) || is_end {
                return Ok(());
            }
        }
    }

    fn record_written(&self, piece: &[u8]) {
        self.unwritten_bytes.fetch_sub(piece.len(), Ordering::Relaxed);
        self.wake();
    }

    /// Passes a chunk to the data thread. Returns false if the handle has been dropped.
    fn report(&self, chunk: io::Result<Vec<u8>>) -> bool {
        let is_sent = self.chunks.send(chunk).is_ok();
        self.wake();
        is_sent
    }

    fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker.wake();
        }
    }
}
