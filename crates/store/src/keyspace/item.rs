//! Memcached item metadata, and the generator of CAS tokens.

use bitflags::bitflags;

/// A CAS token is a clock tick followed by this many bits. The upper half of these bits identifies the
/// process, and the lower half is a counter.
const TICK_SHIFT: u32 = 20;
const COUNT_MASK: u64 = (1 << 10) - 1;
const PROCESS_MASK: u64 = ((1 << TICK_SHIFT) - 1) & !COUNT_MASK;
/// Tokens below this limit are exact in a double, which is how some clients store them.
const DOUBLE_SAFE_CAS_LIMIT: u64 = 1 << 53;

/// Name of the RDB auxiliary field that stores item metadata, and prefix of the ECHO argument that replicates
/// it. Other servers skip the field and treat the ECHO as a no-op.
pub(crate) const ITEM_AUX_FIELD: &str = "pycluster-item";

/// Memcached metadata stored with a value. An entry with default metadata uses no space for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub struct Item {
    /// The CAS token, or 0 until a client requests one. It is discarded when the value changes.
    pub cas: u64,
    /// Opaque flags set by the client.
    pub flags: u32,
    pub state: ItemState,
}

bitflags! {
    /// The staleness and lease state of an item, and the origin of its CAS token.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    #[repr(transparent)]
    pub struct ItemState: u32 {
        /// The item was marked as stale.
        const STALE = 1 << 0;
        /// A client was granted the lease to recompute the value.
        const LEASED = 1 << 1;
        /// The client supplied the CAS token and is responsible for its uniqueness.
        const CLIENT_CAS = 1 << 2;
    }
}

impl Item {
    /// Creates metadata with only the client flags set.
    #[inline]
    pub fn with_flags(flags: u32) -> Self {
        Self { flags, ..Self::default() }
    }

    /// Whether all fields have their default values, so that nothing needs to be stored.
    #[inline]
    pub fn is_default(self) -> bool {
        self == Self::default()
    }

    /// Appends the text form used in RDB files and the replication stream: CAS token, flags and state.
    pub(crate) fn write_text(self, out: &mut Vec<u8>) {
        let mut digits = itoa::Buffer::new();
        out.extend_from_slice(digits.format(self.cas).as_bytes());
        for number in [self.flags, self.state.bits()] {
            out.push(b' ');
            out.extend_from_slice(digits.format(number).as_bytes());
        }
    }

    /// Parses the output of [`Self::write_text`]. Also returns any text after the next space.
    pub fn parse_text(text: &[u8]) -> Option<(Self, &[u8])> {
        let mut fields = text.splitn(4, |byte| *byte == b' ');
        let mut number = || std::str::from_utf8(fields.next()?).ok()?.parse::<u64>().ok();
        let (cas, flags, state) = (number()?, number()?, number()?);
        let state = ItemState::from_bits_truncate(u32::try_from(state).ok()?);
        Some((Self { cas, flags: u32::try_from(flags).ok()?, state }, fields.next().unwrap_or_default()))
    }

    /// Encodes the replication record that sets this metadata on `key`.
    pub fn encode_record(self, key: &[u8]) -> Vec<u8> {
        let mut record = ITEM_AUX_FIELD.as_bytes().to_vec();
        record.push(b' ');
        self.write_text(&mut record);
        record.push(b' ');
        record.extend_from_slice(key);
        record
    }

    /// Parses the output of [`Self::record`] into the metadata and its key.
    pub fn decode_record(record: &[u8]) -> Option<(Self, &[u8])> {
        Self::parse_text(record.strip_prefix(ITEM_AUX_FIELD.as_bytes())?.strip_prefix(b" ")?)
    }

    /// Returns a copy with a server-assigned CAS token, or with none if `cas` is 0.
    pub fn with_cas(self, cas: u64) -> Self {
        Self { cas, state: self.state - ItemState::CLIENT_CAS, ..self }
    }

    /// Returns a copy with a client-supplied CAS token.
    pub fn with_client_cas(self, cas: u64) -> Self {
        Self { cas, state: self.state | ItemState::CLIENT_CAS, ..self }
    }

    /// Returns a copy without a CAS token, for a value that moves to another key or server.
    #[inline]
    pub fn without_cas(self) -> Self {
        self.with_cas(0)
    }

    /// Returns the metadata for a modified value: only the client flags are kept.
    #[inline]
    pub(crate) fn flags_only(self) -> Self {
        Self::with_flags(self.flags)
    }
}

/// Generates unique CAS tokens.
///
/// Each process owns a random range within every clock tick. A new primary therefore does not repeat tokens
/// that were never replicated to it, even if its clock is behind. A process that exhausts its range continues
/// in the next tick.
///
/// Ticks are seconds, which keeps tokens below 2^53 (narrow). Earlier releases used milliseconds (wide);
/// their tokens stay valid and cannot collide with narrow tokens. Wide tokens are assigned only if all narrow
/// tokens are invalidated or used up.
#[derive(Clone, Copy, Debug, Default)]
pub struct CasGenerator {
    /// The highest known token.
    last: u64,
    /// The highest known token below 2^53.
    last_narrow: u64,
    /// The bits that identify this process within each tick.
    process_bits: u64,
    /// Tokens up to and including this value are invalid.
    invalid_up_to: u64,
}

impl CasGenerator {
    /// A token that the server never assigns.
    pub const NEVER_ASSIGNED_TOKEN: u64 = DOUBLE_SAFE_CAS_LIMIT - 1;

    /// Creates a generator. `seed` should be random.
    pub fn new(seed: u64) -> Self {
        Self { process_bits: seed & PROCESS_MASK, ..Self::default() }
    }

    /// Returns a new CAS token.
    pub fn next(&mut self, now_ms: i64) -> u64 {
        let now_ms = now_ms.max(0) as u64;
        let mut token = self.first_token_after(self.last_narrow, now_ms / 1_000);
        if token >= Self::NEVER_ASSIGNED_TOKEN || token <= self.invalid_up_to {
            token = self.first_token_after(self.last.max(DOUBLE_SAFE_CAS_LIMIT), now_ms);
        }
        self.record(token);
        token
    }

    /// Returns this process's lowest token that is above `last` and not before `tick`.
    fn first_token_after(&self, last: u64, tick: u64) -> u64 {
        let first_in = |tick: u64| tick << TICK_SHIFT | self.process_bits;
        let next = last + 1;
        let is_own = next & PROCESS_MASK == self.process_bits && next & COUNT_MASK != 0;
        let last_tick = next >> TICK_SHIFT;
        let candidates = [first_in(tick), if is_own { next } else { first_in(last_tick) }];
        candidates.into_iter().find(|token| *token >= next).unwrap_or_else(|| first_in(last_tick + 1))
    }

    fn record(&mut self, token: u64) {
        self.last = self.last.max(token);
        if token < DOUBLE_SAFE_CAS_LIMIT {
            self.last_narrow = self.last_narrow.max(token);
        }
    }

    /// Advances the generator past a token that another process assigned.
    pub fn observe(&mut self, item: Item) {
        if !item.state.contains(ItemState::CLIENT_CAS) {
            self.record(item.cas);
        }
    }

    /// Invalidates all tokens assigned so far. Needed when an operation can bring back replaced values.
    pub fn invalidate_all(&mut self) {
        self.invalid_up_to = self.last;
    }

    /// Returns the highest invalidated token, or 0 if all tokens are valid.
    pub(crate) fn highest_invalid_token(&self) -> u64 {
        self.invalid_up_to
    }

    /// Invalidates all tokens up to `token`, as another process has done.
    pub(crate) fn invalidate_up_to(&mut self, token: u64) {
        self.invalid_up_to = self.invalid_up_to.max(token);
        self.record(token);
    }

    /// Returns `item` with its CAS token cleared if the token has been invalidated.
    #[inline]
    pub fn clear_invalid_cas(&self, item: Item) -> Item {
        let is_invalid = item.cas <= self.invalid_up_to && !item.state.contains(ItemState::CLIENT_CAS);
        if is_invalid { Item { cas: 0, ..item } } else { item }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cas_tokens_increase_despite_clock_rollback_or_skew() {
        let now_ms = 1_700_000_000_000;
        let (mut first, mut second) = (CasGenerator::new(7 << 10), CasGenerator::new(8 << 10));
        let times = [now_ms, now_ms, now_ms - 5_000, now_ms + 1];
        let tokens = times.map(|now_ms| first.next(now_ms));
        assert!(tokens.is_sorted_by(|one, next| one < next), "{tokens:?}");
        // The second node must also avoid tokens that were never replicated to it.
        second.observe(Item::default().with_cas(tokens[1]));
        let others: Vec<u64> = (0..5_000).map(|_| second.next(now_ms - 1_000)).collect();
        assert!(others.is_sorted_by(|one, next| one < next) && others[0] > tokens[1]);
        let unreplicated: Vec<u64> = (0..5_000).map(|_| first.next(now_ms)).collect();
        assert!(unreplicated.iter().all(|number| !others.contains(number)));
    }

    #[test]
    fn new_cas_tokens_fit_in_53_bits_and_legacy_tokens_stay_valid() {
        let now_ms = 4_000_000_000_000;
        let mut clock = CasGenerator::new(u64::MAX);
        let wide = Item::default().with_cas((now_ms as u64) << TICK_SHIFT);
        clock.observe(wide);
        let narrow = Item::default().with_cas(clock.next(now_ms));
        assert!((0..100_000).all(|_| clock.next(now_ms) < DOUBLE_SAFE_CAS_LIMIT));
        assert_eq!([wide, narrow].map(|item| clock.clear_invalid_cas(item)), [wide, narrow]);
        // Invalidating a wide token invalidates every narrow one.
        clock.invalidate_all();
        let after = Item::default().with_cas(clock.next(now_ms));
        assert_eq!([wide, narrow, after].map(|item| clock.clear_invalid_cas(item).cas), [0, 0, after.cas]);
    }

    #[test]
    fn cas_tokens_stay_unique_when_the_53_bit_range_is_exhausted() {
        let mut clock = CasGenerator::new(u64::MAX);
        clock.observe(Item::default().with_cas(DOUBLE_SAFE_CAS_LIMIT - 10));
        let tokens: Vec<u64> = (0..20).map(|_| clock.next(1_700_000_000_000)).collect();
        assert!(
            tokens.is_sorted_by(|one, next| one < next)
                && !tokens.contains(&CasGenerator::NEVER_ASSIGNED_TOKEN)
        );
    }

    #[test]
    fn invalidation_clears_only_server_assigned_cas_tokens() {
        let mut clock = CasGenerator::new(1);
        let before = Item::with_flags(3).with_cas(clock.next(5));
        clock.invalidate_all();
        let after = Item::default().with_cas(clock.next(5));
        let chosen = Item::default().with_client_cas(7);
        assert_eq!(
            [before, after, chosen].map(|item| clock.clear_invalid_cas(item)),
            [Item::with_flags(3), after, chosen]
        );
    }
}
