//! Assembles the reply to an EXEC that includes commands handled in Python.

/// A reply with gaps for pending control requests. The commands after the first gap have already run, but
/// their replies must wait until that gap is filled.
#[derive(Debug)]
pub struct PartialReply(Vec<ReplyPlaceholder>);

#[derive(Debug)]
struct ReplyPlaceholder {
    /// The id of the control request whose reply fills this gap.
    id: u64,
    answer: Option<Vec<u8>>,
    /// The output that follows this gap, up to the next gap.
    rest: Vec<u8>,
}

impl PartialReply {
    /// Creates a reply that starts with a gap. Each item of `gaps` is a control request id and the output
    /// that follows its reply.
    pub fn new(gaps: impl IntoIterator<Item = (u64, Vec<u8>)>) -> Self {
        Self(gaps.into_iter().map(|(id, rest)| ReplyPlaceholder { id, answer: None, rest }).collect())
    }

    /// Fills a gap, and returns the complete reply once all gaps are filled.
    pub fn fill_placeholder(&mut self, id: u64, answer: Vec<u8>) -> Option<Vec<u8>> {
        if let Some(gap) = self.0.iter_mut().find(|gap| gap.id == id) {
            gap.answer = Some(answer);
        }
        let answers: Option<Vec<_>> =
            self.0.iter_mut().map(|gap| Some((gap.answer.as_deref()?, gap.rest.as_slice()))).collect();
        Some(answers?.into_iter().flat_map(|(answer, rest)| [answer, rest]).collect::<Vec<_>>().concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_reply_completes_when_its_parts_arrive_in_any_order() {
        let mut reply = PartialReply::new([(7, b"b".to_vec()), (8, Vec::new()), (9, b"d".to_vec())]);
        assert_eq!(reply.fill_placeholder(8, b"c".to_vec()), None);
        assert_eq!(reply.fill_placeholder(9, b"_".to_vec()), None);
        assert_eq!(reply.fill_placeholder(7, b"a".to_vec()), Some(b"abc_d".to_vec()));
    }
}
