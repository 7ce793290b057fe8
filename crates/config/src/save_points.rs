//! Save points: the elapsed time and number of changes that trigger a snapshot.

use std::fmt;

/// Bounds of the window over which the nodes of a host stagger their saves. The window is a quarter of the
/// save point's interval.
const STAGGER_WINDOW_MIN_S: f64 = 5.0;
const STAGGER_WINDOW_MAX_S: f64 = 60.0;

/// The value of the `save` setting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavePoints(Vec<SavePoint>);

/// Triggers a save after `seconds` have passed since the last save, if there were at least `changes` changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SavePoint {
    seconds: i64,
    changes: u64,
}

impl SavePoint {
    /// Returns the interval in seconds for a node with the given stagger fraction (0 to 1) on its host.
    fn staggered_seconds(&self, stagger: f64) -> f64 {
        let seconds = self.seconds as f64;
        seconds + stagger * (seconds / 4.0).clamp(STAGGER_WINDOW_MIN_S, STAGGER_WINDOW_MAX_S).min(seconds)
    }
}

impl SavePoints {
    /// Parses `seconds changes` pairs separated by single spaces. Returns `None` for invalid input.
    pub fn parse(text: &str) -> Option<Self> {
        if text.is_empty() {
            return Some(Self::default());
        }
        let numbers: Vec<i64> = text.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
        let (pairs, rest) = numbers.as_chunks::<2>();
        let point = |&[seconds, changes]: &[i64; 2]| {
            (seconds >= 1 && changes >= 0).then_some(SavePoint { seconds, changes: changes as u64 })
        };
        let points: Option<Vec<SavePoint>> = pairs.iter().map(point).collect();
        points.filter(|_| rest.is_empty()).map(Self)
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether any save point is reached. `stagger` is the node's stagger fraction on its host, 0 for
    /// a single node. Without staggering, nodes with a similar write load would all save at once.
    pub fn is_any_reached(&self, elapsed_us: u64, changes: u64, stagger: f64) -> bool {
        let seconds = elapsed_us as f64 / 1e6;
        self.0.iter().any(|point| seconds > point.staggered_seconds(stagger) && changes >= point.changes)
    }
}

impl fmt::Display for SavePoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, SavePoint { seconds, changes }) in self.0.iter().enumerate() {
            write!(f, "{}{seconds} {changes}", if index > 0 { " " } else { "" })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn save_points_are_parsed_as_pairs_of_numbers() {
        for text in ["", "900 1", "900 1 300 10", "1 0"] {
            assert_eq!(SavePoints::parse(text).unwrap().to_string(), text);
        }
        for text in ["900", "900 x", "0 1", "900 -1", " 900 1", "900  1", "900 1 300"] {
            assert_eq!(SavePoints::parse(text), None, "{text}");
        }
    }

    #[test]
    fn save_point_needs_both_elapsed_time_and_changes() {
        let points = SavePoints::parse("900 1 60 100").unwrap();
        let are_reached = |seconds: u64, changes| points.is_any_reached(seconds * 1_000_000, changes, 0.0);
        assert!(!are_reached(60, 100) && !are_reached(61, 99));
        assert!(are_reached(61, 100) && are_reached(901, 1));
        assert!(!are_reached(901, 0));
    }

    #[test]
    fn nodes_on_one_host_stagger_their_saves() {
        for (point, stagger, milliseconds) in
            [("60 1", 0.5, 67_500), ("3600 1", 0.5, 3_630_000), ("1 1", 0.5, 1_500)]
        {
            let points = SavePoints::parse(point).unwrap();
            assert!(!points.is_any_reached(milliseconds * 1_000, 1, stagger), "{point}");
            assert!(points.is_any_reached(milliseconds * 1_000 + 1, 1, stagger), "{point}");
        }
    }
}
