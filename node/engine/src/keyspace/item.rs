//! What memcached's protocol keeps beside a value, and the numbers by which its clients know values.

use bitflags::bitflags;

/// A CAS token is a clock tick followed by this many bits. Their upper half identifies the process, and the lower half counts.
const TICK_SHIFT: u32 = 20;
const COUNT_MASK: u64 = (1 << 10) - 1;
const OWN_MASK: u64 = ((1 << TICK_SHIFT) - 1) & !COUNT_MASK;
/// Tokens below this limit are exact in a double, which is how some clients store them.
const NARROW_END: u64 = 1 << 53;

/// The auxiliary field of dumps that has it, and what begins the argument of the ECHO that replicates it: other servers pass over
/// the one and do nothing with the other.
pub const ITEM_FIELD: &str = "pycluster-item";

/// What memcached's protocol keeps beside a value. A value that has only what is usual here takes no room for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub struct Item {
    /// The number of the value (`cas`); 0 while nobody has asked for it. It goes with the value.
    pub cas: u64,
    /// The client's own flags.
    pub flags: u32,
    pub state: ItemState,
}

bitflags! {
    /// How far clients are to go on using a value.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    #[repr(transparent)]
    pub struct ItemState: u32 {
        /// It was declared to be out of date.
        const STALE = 1 << 0;
        /// A client was told to make the next one.
        const LEASED = 1 << 1;
        /// A client has chosen the number, and keeps it apart from others.
        const CHOSEN = 1 << 2;
    }
}

impl Item {
    /// A value's client flags, and nothing else.
    #[inline]
    pub fn with_flags(flags: u32) -> Self {
        Self { flags, ..Self::default() }
    }

    /// Whether there is nothing to keep.
    #[inline]
    pub fn is_usual(self) -> bool {
        self == Self::default()
    }

    /// Write it as dumps and the stream of changes have it: number, flags and state.
    pub fn write_text(self, out: &mut Vec<u8>) {
        let mut digits = itoa::Buffer::new();
        out.extend_from_slice(digits.format(self.cas).as_bytes());
        for number in [self.flags, self.state.bits()] {
            out.push(b' ');
            out.extend_from_slice(digits.format(number).as_bytes());
        }
    }

    /// Read what [`Self::write_text`] has written; the rest, behind a blank, if there is one.
    pub fn read_text(text: &[u8]) -> Option<(Self, &[u8])> {
        let mut words = text.splitn(4, |byte| *byte == b' ');
        let mut number = || std::str::from_utf8(words.next()?).ok()?.parse::<u64>().ok();
        let (cas, flags, state) = (number()?, number()?, number()?);
        let state = ItemState::from_bits_truncate(u32::try_from(state).ok()?);
        Some((Self { cas, flags: u32::try_from(flags).ok()?, state }, words.next().unwrap_or_default()))
    }

    /// What replicates it, for this key.
    pub fn record(self, key: &[u8]) -> Vec<u8> {
        let mut record = ITEM_FIELD.as_bytes().to_vec();
        record.push(b' ');
        self.write_text(&mut record);
        record.push(b' ');
        record.extend_from_slice(key);
        record
    }

    /// Read what [`Self::record`] has made, with its key.
    pub fn read_record(record: &[u8]) -> Option<(Self, &[u8])> {
        Self::read_text(record.strip_prefix(ITEM_FIELD.as_bytes())?.strip_prefix(b" ")?)
    }

    /// The same with a number that the server gives the value, or 0.
    pub fn with_number(self, cas: u64) -> Self {
        Self { cas, state: self.state - ItemState::CHOSEN, ..self }
    }

    /// The same with a number that a client gives the value.
    pub fn with_chosen_number(self, cas: u64) -> Self {
        Self { cas, state: self.state | ItemState::CHOSEN, ..self }
    }

    /// The same for a value that goes to another key or server, where nobody knows it by its number.
    #[inline]
    pub fn unnumbered(self) -> Self {
        self.with_number(0)
    }

    /// The same beside another value.
    #[inline]
    pub fn of_next_value(self) -> Self {
        Self::with_flags(self.flags)
    }
}

/// Assigns CAS tokens, none of them twice.
///
/// Each process owns a random part of every clock tick. A new primary therefore does not repeat tokens that were never replicated
/// to it, even if its clock is behind. A process that exhausts its part continues in the next tick.
///
/// Ticks are seconds, which keeps tokens below 2^53 (narrow). Earlier releases used milliseconds (wide); their tokens stay valid
/// and cannot collide with narrow ones. Wide tokens are assigned only if all narrow ones are void or used up.
#[derive(Clone, Copy, Debug, Default)]
pub struct CasClock {
    /// The highest known token.
    last: u64,
    /// The highest known token below 2^53.
    last_narrow: u64,
    /// This process's part of each tick.
    own: u64,
    /// Up to here, numbers count no more.
    void_to: u64,
}

impl CasClock {
    /// A token that the server gives to no value.
    pub const NEVER_ASSIGNED: u64 = NARROW_END - 1;

    /// A clock; `seed` should be random.
    pub fn new(seed: u64) -> Self {
        Self { own: seed & OWN_MASK, ..Self::default() }
    }

    /// The next number.
    pub fn next(&mut self, now_ms: i64) -> u64 {
        let now_ms = now_ms.max(0) as u64;
        let mut token = self.first_after(self.last_narrow, now_ms / 1_000);
        if token >= Self::NEVER_ASSIGNED || token <= self.void_to {
            token = self.first_after(self.last.max(NARROW_END), now_ms);
        }
        self.record(token);
        token
    }

    /// This process's lowest token that is above `last` and not before `tick`.
    fn first_after(&self, last: u64, tick: u64) -> u64 {
        let first_in = |tick: u64| tick << TICK_SHIFT | self.own;
        let next = last + 1;
        let is_own = next & OWN_MASK == self.own && next & COUNT_MASK != 0;
        let last_tick = next >> TICK_SHIFT;
        let candidates = [first_in(tick), if is_own { next } else { first_in(last_tick) }];
        candidates.into_iter().find(|token| *token >= next).unwrap_or_else(|| first_in(last_tick + 1))
    }

    fn record(&mut self, token: u64) {
        self.last = self.last.max(token);
        if token < NARROW_END {
            self.last_narrow = self.last_narrow.max(token);
        }
    }

    /// Take note of a number that another process has given.
    pub fn note(&mut self, item: Item) {
        if !item.state.contains(ItemState::CHOSEN) {
            self.record(item.cas);
        }
    }

    /// Have none of the numbers count that were given until now: values may come back that others had replaced.
    pub fn void_all(&mut self) {
        self.void_to = self.last;
    }

    /// Up to here, numbers count no more; 0: all count.
    pub fn void_to(&self) -> u64 {
        self.void_to
    }

    /// Have numbers up to this one count no more, as another process has it.
    pub fn take_void(&mut self, number: u64) {
        self.void_to = self.void_to.max(number);
        self.record(number);
    }

    /// What is kept beside a value, without a number that counts no more.
    #[inline]
    pub fn counting(&self, item: Item) -> Item {
        let is_void = item.cas <= self.void_to && !item.state.contains(ItemState::CHOSEN);
        if is_void { Item { cas: 0, ..item } } else { item }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_grow_also_where_the_clock_goes_back_or_another_node_was_ahead() {
        let now_ms = 1_700_000_000_000;
        let (mut first, mut second) = (CasClock::new(7 << 10), CasClock::new(8 << 10));
        let times = [now_ms, now_ms, now_ms - 5_000, now_ms + 1];
        let given = times.map(|now_ms| first.next(now_ms));
        assert!(given.is_sorted_by(|one, next| one < next), "{given:?}");
        // What it has not heard of it does not give either.
        second.note(Item::default().with_number(given[1]));
        let others: Vec<u64> = (0..5_000).map(|_| second.next(now_ms - 1_000)).collect();
        assert!(others.is_sorted_by(|one, next| one < next) && others[0] > given[1]);
        let unheard: Vec<u64> = (0..5_000).map(|_| first.next(now_ms)).collect();
        assert!(unheard.iter().all(|number| !others.contains(number)));
    }

    #[test]
    fn tokens_stay_below_two_to_the_53_beside_those_of_earlier_releases() {
        let now_ms = 4_000_000_000_000;
        let mut clock = CasClock::new(u64::MAX);
        let wide = Item::default().with_number((now_ms as u64) << TICK_SHIFT);
        clock.note(wide);
        let narrow = Item::default().with_number(clock.next(now_ms));
        assert!((0..100_000).all(|_| clock.next(now_ms) < NARROW_END));
        assert_eq!([wide, narrow].map(|item| clock.counting(item)), [wide, narrow]);
        // Voiding a wide token voids every narrow one.
        clock.void_all();
        let after = Item::default().with_number(clock.next(now_ms));
        assert_eq!([wide, narrow, after].map(|item| clock.counting(item).cas), [0, 0, after.cas]);
    }

    #[test]
    fn tokens_stay_unique_when_the_narrow_range_is_exhausted() {
        let mut clock = CasClock::new(u64::MAX);
        clock.note(Item::default().with_number(NARROW_END - 10));
        let tokens: Vec<u64> = (0..20).map(|_| clock.next(1_700_000_000_000)).collect();
        assert!(tokens.is_sorted_by(|one, next| one < next) && !tokens.contains(&CasClock::NEVER_ASSIGNED));
    }

    #[test]
    fn numbers_that_are_void_count_no_more_unless_a_client_has_chosen_them() {
        let mut clock = CasClock::new(1);
        let before = Item::with_flags(3).with_number(clock.next(5));
        clock.void_all();
        let after = Item::default().with_number(clock.next(5));
        let chosen = Item::default().with_chosen_number(7);
        assert_eq!(
            [before, after, chosen].map(|item| clock.counting(item)),
            [Item::with_flags(3), after, chosen]
        );
    }
}
