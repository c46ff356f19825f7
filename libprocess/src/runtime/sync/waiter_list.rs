//! Waiter lists without explicit removal.

/// Appends a waiter. A full list first drops the entries that fail `keep`, and reserves as many slots as remain, so the
/// amortised cost is constant.
pub(crate) fn push<T>(list: &mut Vec<T>, one: T, keep: impl FnMut(&T) -> bool) {
    if list.len() == list.capacity() {
        list.retain(keep);
        list.reserve(list.len() + 1);
    }
    list.push(one);
}
