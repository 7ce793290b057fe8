//! `notify-keyspace-events`: the event classes and their letters.

use bitflags::bitflags;

bitflags! {
    /// The event classes of `notify-keyspace-events`, each documented with its letter.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct EventClass: u16 {
        /// K: publish on `__keyspace@<db>__:<key>`.
        const KEYSPACE = 1 << 0;
        /// E: publish on `__keyevent@<db>__:<event>`.
        const KEYEVENT = 1 << 1;
        /// g: commands on keys of any type.
        const GENERIC = 1 << 2;
        /// $: string commands.
        const STRING = 1 << 3;
        /// l: list commands.
        const LIST = 1 << 4;
        /// s: set commands.
        const SET = 1 << 5;
        /// h: hash commands.
        const HASH = 1 << 6;
        /// z: sorted set commands.
        const SORTED_SET = 1 << 7;
        /// x: a key expired.
        const EXPIRED = 1 << 8;
        /// e: a key was evicted.
        const EVICTED = 1 << 9;
        /// t: stream commands.
        const STREAM = 1 << 10;
        /// m: a key was not found.
        const KEY_MISS = 1 << 11;
        /// d: module events.
        const MODULE = 1 << 12;
        /// n: a key was created.
        const NEW = 1 << 13;
    }
}

/// The classes that `A` stands for: all except key misses and new keys.
const ALL_CLASSES: EventClass = EventClass::GENERIC
    .union(EventClass::STRING)
    .union(EventClass::LIST)
    .union(EventClass::SET)
    .union(EventClass::HASH)
    .union(EventClass::SORTED_SET)
    .union(EventClass::EXPIRED)
    .union(EventClass::EVICTED)
    .union(EventClass::STREAM)
    .union(EventClass::MODULE);

/// The letters of the classes, in CONFIG GET order.
const CLASS_LETTERS: [(char, EventClass); 10] = [
    ('g', EventClass::GENERIC),
    ('$', EventClass::STRING),
    ('l', EventClass::LIST),
    ('s', EventClass::SET),
    ('h', EventClass::HASH),
    ('z', EventClass::SORTED_SET),
    ('x', EventClass::EXPIRED),
    ('e', EventClass::EVICTED),
    ('t', EventClass::STREAM),
    ('d', EventClass::MODULE),
];

/// The letters that CONFIG GET lists after the classes.
const TRAILING_LETTERS: [(char, EventClass); 4] = [
    ('n', EventClass::NEW),
    ('K', EventClass::KEYSPACE),
    ('E', EventClass::KEYEVENT),
    ('m', EventClass::KEY_MISS),
];

/// Parses a string of class letters. Returns `None` if a letter is unknown.
pub(crate) fn from_letters(letters: &str) -> Option<EventClass> {
    letters.chars().try_fold(EventClass::empty(), |events, letter| {
        if letter == 'A' {
            return Some(events | ALL_CLASSES);
        }
        let known = CLASS_LETTERS.iter().chain(&TRAILING_LETTERS).find(|(known, _)| *known == letter);
        known.map(|(_, event)| events | *event)
    })
}

/// Formats the classes for CONFIG GET. Valkey omits `n` after `A`, but this text is also stored and parsed again.
pub(crate) fn to_letters(events: EventClass) -> String {
    let mut letters = String::new();
    let shown = |(_, event): &&(char, EventClass)| events.contains(*event);
    if events.contains(ALL_CLASSES) {
        letters.push('A');
    } else {
        letters.extend(CLASS_LETTERS.iter().filter(shown).map(|(letter, _)| letter));
    }
    letters.extend(TRAILING_LETTERS.iter().filter(shown).map(|(letter, _)| letter));
    letters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notification_flags_are_formatted_in_redis_order() {
        for (given, shown) in
            [("", ""), ("KEA", "AKE"), ("nmdteKExzhsl$g", "AnKEm"), ("Kn$", "$nK"), ("mEx", "xEm")]
        {
            assert_eq!(to_letters(from_letters(given).unwrap()), shown);
            assert_eq!(from_letters(shown), from_letters(given));
        }
        assert_eq!(from_letters("Kq"), None);
    }
}
