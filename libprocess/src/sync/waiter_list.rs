//! Waiter lists without explicit removal.

/// Adds one. When the list is full, those that `keep` does not want go first, and there is capacity for as many as are left
/// then: each entry costs a constant share of these looks.
pub(crate) fn push<T>(list: &mut Vec<T>, one: T, keep: impl FnMut(&T) -> bool) {
    if list.len() == list.capacity() {
        list.retain(keep);
        list.reserve(list.len() + 1);
    }
    list.push(one);
}
