//! A ring buffer of the most recent sampled events and their key names, in a fixed amount of memory.
//!
//! The buffer holds fixed-size records followed by the names. Both parts wrap around independently, and an
//! event is lost as soon as either its record or its name is overwritten.

use pycluster_memory::UncountedBytes;

/// Longer names are truncated to this length.
pub const LOGGED_NAME_BYTES_MAX: usize = 512;
/// Space for names per record. If the names are longer on average, fewer events are retained.
const NAME_BYTES_PER_EVENT: usize = 40;
/// A record has three 64-bit fields: the name's position with its length, the time with the hit flag, and the
/// weight with the database.
const RECORD_BYTES: usize = 24;
const LENGTH_BITS: u32 = 10;

/// A sampled read or eviction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct KeyEvent<'a> {
    pub db: usize,
    pub name: &'a [u8],
    /// The number of events that the sample represents.
    pub weight: f64,
    /// Monotonic time.
    pub time_us: u64,
    /// Whether a read found the key.
    pub is_hit: bool,
}

/// The most recent events, numbered from 0. The first event allocates the buffer.
#[derive(Debug)]
pub struct KeyLog {
    buffer: Option<UncountedBytes>,
    capacity: usize,
    event_count: u64,
    /// The total bytes of names written, including the bytes skipped so that no name wraps around.
    names_end: u64,
}

impl KeyLog {
    /// Creates a log that retains up to `capacity` events, which must be at least 16.
    pub fn new(capacity: usize) -> Self {
        debug_assert!(capacity * NAME_BYTES_PER_EVENT >= LOGGED_NAME_BYTES_MAX);
        Self { buffer: None, capacity, event_count: 0, names_end: 0 }
    }

    /// Returns the number of events ever logged.
    pub fn event_count(&self) -> u64 {
        self.event_count
    }

    /// Appends an event, overwriting the oldest ones.
    #[cold]
    pub fn push(&mut self, event: KeyEvent<'_>) {
        let name = &event.name[..event.name.len().min(LOGGED_NAME_BYTES_MAX)];
        let (records_bytes, names_bytes) = (self.capacity * RECORD_BYTES, self.names_bytes());
        if self.names_end % names_bytes + name.len() as u64 > names_bytes {
            self.names_end = self.names_end.next_multiple_of(names_bytes);
        }
        let (record_at, name_at) = (self.record_offset(self.event_count), self.name_offset(self.names_end));
        let fields = [
            (self.names_end << LENGTH_BITS) | name.len() as u64,
            (event.time_us << 1) | u64::from(event.is_hit),
            (u64::from((event.weight as f32).to_bits()) << 32) | event.db as u64,
        ];
        let buffer =
            self.buffer.get_or_insert_with(|| UncountedBytes::zeroed(records_bytes + names_bytes as usize));
        buffer[record_at..][..RECORD_BYTES].copy_from_slice(fields.map(u64::to_le_bytes).as_flattened());
        buffer[name_at..][..name.len()].copy_from_slice(name);
        self.names_end += name.len() as u64;
        self.event_count += 1;
    }

    /// Returns the event with this number, unless it has been overwritten or not logged yet.
    pub fn get(&self, number: u64) -> Option<KeyEvent<'_>> {
        let buffer = self.buffer.as_ref()?;
        if number >= self.event_count || self.event_count - number > self.capacity as u64 {
            return None;
        }
        let mut fields = [[0; 8]; 3];
        fields.as_flattened_mut().copy_from_slice(&buffer[self.record_offset(number)..][..RECORD_BYTES]);
        let [name, time, rest] = fields.map(u64::from_le_bytes);
        let (position, length) = (name >> LENGTH_BITS, name as usize % (1 << LENGTH_BITS));
        (self.names_end - position <= self.names_bytes()).then(|| KeyEvent {
            db: rest as u32 as usize,
            name: &buffer[self.name_offset(position)..][..length],
            weight: f64::from(f32::from_bits((rest >> 32) as u32)),
            time_us: time >> 1,
            is_hit: time & 1 == 1,
        })
    }

    fn names_bytes(&self) -> u64 {
        (self.capacity * NAME_BYTES_PER_EVENT) as u64
    }

    fn record_offset(&self, number: u64) -> usize {
        (number % self.capacity as u64) as usize * RECORD_BYTES
    }

    fn name_offset(&self, position: u64) -> usize {
        self.capacity * RECORD_BYTES + (position % self.names_bytes()) as usize
    }
}
