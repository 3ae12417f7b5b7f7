//! Cuts long lists into pages, so that no answer holds up the manager or fills its memory.

use proto::wire::Page;

/// Takes the page from `objects`, which begin at its start, and returns the next page too. `position` gives the start of a
/// page that begins with an object.
pub(super) fn take<T>(
    page: &Page,
    objects: impl Iterator<Item = T>,
    position: impl FnOnce(T) -> String,
) -> (Vec<T>, Option<Page>) {
    if page.size == 0 {
        return (objects.collect(), None);
    }
    let mut objects = objects.fuse();
    let taken = objects.by_ref().take(page.size as usize).collect();
    (taken, objects.next().map(|next| Page { size: page.size, start: position(next) }))
}
