//! The map from labels to positions.

use super::rows::shrink_if_sparse;

const PAGE_LABELS: usize = 1_024;
const ABSENT: u32 = u32::MAX;

/// A paged array indexed by label, which never rehashes. A page is freed with its last label.
#[derive(Default)]
pub(crate) struct Positions {
    pages: Vec<Option<Box<Page>>>,
    page_count: usize,
}

struct Page {
    positions: [u32; PAGE_LABELS],
    used: usize,
}

impl Positions {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.page_count * size_of::<Page>() + self.pages.capacity() * size_of::<Option<Box<Page>>>()
    }

    #[inline]
    pub(crate) fn get(&self, label: u32) -> Option<u32> {
        let (page, offset) = locate(label);
        Some(self.pages.get(page)?.as_ref()?.positions[offset]).filter(|&position| position != ABSENT)
    }

    pub(crate) fn set(&mut self, label: u32, position: u32) {
        let (page, offset) = locate(label);
        if page >= self.pages.len() {
            self.pages.resize_with(page + 1, || None);
        }
        let page = self.pages[page].get_or_insert_with(|| {
            self.page_count += 1;
            Box::new(Page { positions: [ABSENT; PAGE_LABELS], used: 0 })
        });
        page.used += usize::from(page.positions[offset] == ABSENT);
        page.positions[offset] = position;
    }

    /// Remove `label`, which must be present.
    pub(crate) fn remove(&mut self, label: u32) {
        let (index, offset) = locate(label);
        let page = self.pages[index].as_mut().expect("a present label has a page");
        page.positions[offset] = ABSENT;
        page.used -= 1;
        if page.used == 0 {
            self.pages[index] = None;
            self.page_count -= 1;
            while self.pages.pop_if(|page| page.is_none()).is_some() {}
            shrink_if_sparse(&mut self.pages);
        }
    }
}

fn locate(label: u32) -> (usize, usize) {
    (label as usize / PAGE_LABELS, label as usize % PAGE_LABELS)
}
