//! The options of `FT.CREATE` with which Redis stores less. Here they save no memory, but give the same answers.

use crate::Arguments;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StorageOptions {
    /// `NOFREQS`: a term is scored as if it occurred once, in a field with the weight 1.
    pub no_frequencies: bool,
    /// `NOFIELDS`: a word matches in any TEXT field, whatever its field modifier.
    pub no_fields: bool,
    /// `NOOFFSETS`: the words of a phrase match at any positions. It implies `NOHL`.
    pub no_offsets: bool,
    no_highlights: bool,
    /// `MAXTEXTFIELDS`. It is only reported, because every index can have the most TEXT fields.
    max_text_fields: bool,
}

impl StorageOptions {
    /// Consumes an option if one is next.
    pub(super) fn eat(&mut self, args: &mut Arguments<'_>) -> bool {
        let found = self.flags().into_iter().find(|(name, _)| args.eat(name));
        found.map(|(_, is_set)| *is_set = true).is_some()
    }

    pub(crate) fn allows_highlights(self) -> bool {
        !self.no_highlights && !self.no_offsets
    }

    /// Returns the options that were given, in alphabetical order as the catalog stores them.
    pub(super) fn given_names(self) -> Vec<&'static str> {
        let mut names = self.names();
        names.sort_unstable();
        names
    }

    /// Returns the options that apply, in the order of `FT.INFO`.
    pub(crate) fn reported_names(self) -> Vec<&'static str> {
        Self { no_highlights: !self.allows_highlights(), ..self }.names()
    }

    fn names(mut self) -> Vec<&'static str> {
        self.flags().into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
    }

    fn flags(&mut self) -> [(&'static str, &mut bool); 5] {
        [
            ("NOFREQS", &mut self.no_frequencies),
            ("NOFIELDS", &mut self.no_fields),
            ("NOOFFSETS", &mut self.no_offsets),
            ("NOHL", &mut self.no_highlights),
            ("MAXTEXTFIELDS", &mut self.max_text_fields),
        ]
    }
}
