//! Credit-based flow control, in bytes per sending node and receiving actor.
//!
//! ```text
//!   sender: left ──tell──▶ outbox ─▶ link ─▶ backlog ─────▶ mailbox ─▶ handled
//!             ▲                                                          │
//!             └────────────── Credit: what was handled, and more ◀───────┘
//! ```
//!
//! A message uses credit until it is handled. So the sender knows at once when a receiver is full, the link is always
//! readable, and a stuck receiver holds bounded memory. A window starts small and doubles while the receiver keeps up,
//! drawing on one budget per node. When the budget runs out, large windows shrink in favour of small ones. Senders return
//! unused credit.
//!
//! Credit outlives channels and associations, because messages may still be queued. The first channel reopened to a
//! receiver states the credit that its sender assumes, and the difference is granted again. Grants for a closed channel
//! count only until then. Both sides forget a receiver that has no queued messages and no open channel.
//!
//! Both sides charge the same overhead per message. Progress is estimated: if n messages are queued, all but the last n
//! received were handled. Other senders can only make that estimate too low, so a mailbox position is tracked as well.
//!
//! One large message can use all of a node's credit for a receiver. The sending node therefore lets its other actors
//! overdraw by a reserve, for small messages. Likewise, senders that wait take all of a grant as soon as it arrives, so
//! requests, which do not wait, get a reserve with each such grant.
//!
//! The initial window is granted outside the budget, so that senders need not ask for it. In the worst case a node holds
//! 128 KiB per actor and sending node, in addition to its mailboxes.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicUsize, Ordering},
    },
    task::Waker,
};

use libprocess_wire::Name;
use parking_lot::Mutex;

use super::{frame::OVERSIZED, large::PASSED_MAX};

/// The overhead charged per message, for its cost in transit and in queues.
pub(crate) const MESSAGE_COST: usize = 64;

/// The credit that a message uses. An oversized one is admitted separately, and pays only the overhead.
#[inline]
pub(crate) fn cost(bytes: usize) -> usize {
    if bytes > OVERSIZED { MESSAGE_COST } else { bytes + MESSAGE_COST }
}

/// The initial window, for a node with no messages queued at the receiver.
pub(crate) const WINDOW_FIRST: usize = 128 << 10;

/// The largest window.
pub(crate) const WINDOW_MAX: usize = 4 << 20;

/// Limit on the total growth of all windows.
pub(crate) const BUDGET: usize = 32 << 20;

/// Credit above the initial window is returned after this many idle heartbeats.
const IDLE_BEATS: u32 = 5;

/// Bytes by which other senders may overdraw when a large message has used up the credit.
const RESERVE: usize = WINDOW_FIRST;

/// The reserve used by each further large message, whose size was unknown when it was accepted. Eight can thus wait for
/// credit.
const RESERVE_FOR_LARGE: usize = RESERVE / 8;

/// The most by which requests may overdraw for each grant that goes to waiting senders.
const REQUEST_RESERVE_MAX: usize = 16 << 10;

/// The sender's view of one receiver. Written under the outbox's lock, and read without it.
pub(crate) struct Credit {
    pub(crate) to: Name,
    left: AtomicI64,
    /// Number of senders with two oversized messages pending to this receiver.
    blocked: AtomicUsize,
    /// What is left of the [`RESERVE`].
    reserve: AtomicUsize,
    /// Bytes by which requests may still overdraw.
    request_reserve: AtomicUsize,
    /// Counters of the actors that sent large messages since the last grant. They may not use the reserve.
    debtors: Mutex<BTreeSet<u64>>,
}

impl Credit {
    pub(crate) fn new(to: Name) -> Arc<Credit> {
        Arc::new(Credit {
            to,
            left: AtomicI64::new(WINDOW_FIRST as i64),
            blocked: AtomicUsize::new(0),
            reserve: AtomicUsize::new(0),
            request_reserve: AtomicUsize::new(0),
            debtors: Mutex::default(),
        })
    }

    /// Whether one more message may be sent. It may exceed the remaining credit, so that an encoded message is never
    /// refused.
    #[inline]
    pub(crate) fn has_capacity(&self) -> bool {
        self.left.load(Ordering::Relaxed) > 0
    }

    /// Whether `from` may send one more message, on credit or from the reserve.
    #[inline]
    pub(crate) fn has_capacity_for(&self, from: u64) -> bool {
        self.has_capacity() || self.reserve.load(Ordering::Relaxed) > 0 && !self.debtors.lock().contains(&from)
    }

    pub(crate) fn has_request_reserve(&self) -> bool {
        self.request_reserve.load(Ordering::Relaxed) > 0
    }

    /// Called when waiting senders get credit. Requests get a quarter as much, so that neither kind starves.
    pub(crate) fn refill_request_reserve(&self) {
        let share = (self.left().max(0) as usize).div_ceil(4);
        self.request_reserve.store(share.min(REQUEST_RESERVE_MAX), Ordering::Relaxed);
    }

    /// Charges a message. Returns false if it must wait for credit, possibly behind others.
    #[inline]
    pub(crate) fn charge(&self, from: u64, cost: usize, others_wait: impl FnOnce() -> bool) -> bool {
        let is_large = cost > PASSED_MAX + MESSAGE_COST;
        let is_paid = !is_large && self.has_capacity_for(from) || !self.is_overdrawn() && !others_wait();
        if !self.has_capacity() {
            let taken = if is_large { RESERVE_FOR_LARGE } else { cost };
            self.reserve.store(self.reserve.load(Ordering::Relaxed).saturating_sub(taken), Ordering::Relaxed);
            self.request_reserve.store(self.request_reserve.load(Ordering::Relaxed).saturating_sub(cost), Ordering::Relaxed);
        } else if is_large {
            self.reserve.store(RESERVE, Ordering::Relaxed);
        }
        if is_large {
            self.debtors.lock().insert(from);
        }
        if is_paid {
            self.spend(cost);
        }
        is_paid
    }

    /// Called after a grant has paid for the waiting messages. Clears the debtors if credit remains.
    pub(crate) fn settle(&self) {
        if self.has_capacity() {
            self.debtors.lock().clear();
        }
    }

    /// Whether the credit is far overdrawn, because several large messages raced for it or for the reserve.
    #[inline]
    fn is_overdrawn(&self) -> bool {
        self.left() <= -(OVERSIZED as i64)
    }

    pub(crate) fn left(&self) -> i64 {
        self.left.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn spend(&self, cost: usize) {
        self.left.store(self.left() - cost as i64, Ordering::Relaxed);
    }

    /// Adds granted credit. Returns true if that makes the credit positive.
    pub(crate) fn give(&self, bytes: u64) -> bool {
        let before = self.left();
        self.left.store(before.saturating_add_unsigned(bytes), Ordering::Relaxed);
        before <= 0 && self.has_capacity()
    }

    /// Whether any sender is blocked regardless of credit.
    #[inline]
    pub(crate) fn blocks_some(&self) -> bool {
        self.blocked.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn block(&self) {
        self.blocked.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn unblock(&self) {
        self.blocked.fetch_sub(1, Ordering::Relaxed);
    }

    /// Caps and returns the assumed credit. A receiver that has forgotten this node grants only the initial window.
    pub(crate) fn begin(&self) -> i64 {
        self.left.store(self.left().min(WINDOW_FIRST as i64), Ordering::Relaxed);
        self.left()
    }

    /// Resets the credit after an association ends. It is unknown what arrived, so one message is always allowed, from which
    /// the receiver learns what to grant.
    pub(crate) fn reset_stream(&self, left: i64) {
        self.blocked.store(0, Ordering::Relaxed);
        self.reserve.store(0, Ordering::Relaxed);
        self.request_reserve.store(0, Ordering::Relaxed);
        self.debtors.lock().clear();
        self.left.store(left.clamp(1, WINDOW_FIRST as i64), Ordering::Relaxed);
    }
}

/// The outbox's entry for one receiver.
pub(crate) struct Known {
    pub(crate) credit: Arc<Credit>,
    /// The credit channel, and the credit assumed when it was opened. It is the first channel to the receiver since all were
    /// closed, and identifies the receiver in credit frames.
    pub(crate) named: Option<(u32, i64)>,
    /// The credit at the last heartbeat, and the number of heartbeats for which it has not changed.
    idle: (i64, u32),
}

impl Known {
    pub(crate) fn new(to: Name) -> Known {
        Known { credit: Credit::new(to), named: None, idle: (0, 0) }
    }

    /// Called on each heartbeat. Takes idle credit, and returns it with the credit channel.
    pub(crate) fn unused(&mut self) -> Option<(u32, u64)> {
        let left = self.credit.left();
        let beats = if self.idle.0 == left { self.idle.1 + 1 } else { 0 };
        self.idle = (left, beats);
        let (channel, _) = self.named?;
        let more = left - WINDOW_FIRST as i64;
        if beats < IDLE_BEATS || more <= 0 {
            return None;
        }
        self.credit.spend(more as usize);
        Some((channel, more as u64))
    }

    /// Whether the entry must be kept: it has references besides the tables' `held`, or a new entry would start with more
    /// credit.
    pub(crate) fn is_needed(&self, held: usize) -> bool {
        Arc::strong_count(&self.credit) > held || self.credit.left() < WINDOW_FIRST as i64
    }
}

/// Tasks that wait for credit, by receiver.
#[derive(Default)]
pub(crate) struct Waiting(Vec<(Name, Waker)>);

impl Waiting {
    pub(crate) fn enter(&mut self, to: &Name, waker: &Waker) {
        // A task that polls repeatedly is usually among the last entries.
        if !self.0.iter().rev().take(8).any(|(name, held)| held.will_wake(waker) && name == to) {
            self.0.push((to.clone(), waker.clone()));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn take(&mut self, to: &Name) -> Vec<Waker> {
        self.0.extract_if(.., |(name, _)| name == to).map(|(_, waker)| waker).collect()
    }

    pub(crate) fn take_all(&mut self) -> Vec<Waker> {
        std::mem::take(&mut self.0).into_iter().map(|(_, waker)| waker).collect()
    }
}

/// The total of a node's receive windows, over all receivers and peers.
#[derive(Default)]
pub(crate) struct Budget {
    /// Number of initial windows.
    accounts: AtomicUsize,
    /// Total growth beyond the initial windows.
    grown: AtomicUsize,
    /// The size that a window failed to reach, or 0. Larger windows shrink in its favour.
    wanted: AtomicUsize,
}

impl Budget {
    fn give_back(&self, bytes: usize) {
        self.grown.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Takes `bytes` from the budget, to grow a window to `size`.
    fn try_take(&self, bytes: usize, size: usize) -> bool {
        let fits = |grown: usize| grown.checked_add(bytes).filter(|sum| *sum <= BUDGET);
        let taken = self.grown.try_update(Ordering::Relaxed, Ordering::Relaxed, fits).is_ok();
        if !taken {
            self.wanted.store(size, Ordering::Relaxed);
        }
        taken
    }

    /// How much a window of `size` should shrink in favour of one that could not grow.
    fn makes_way(&self, size: usize) -> usize {
        let wanted = self.wanted.load(Ordering::Relaxed);
        if wanted == 0 || size <= wanted {
            return 0;
        }
        self.wanted.store(0, Ordering::Relaxed);
        size - wanted
    }

    /// Total size of all windows, in bytes.
    pub(crate) fn promised(&self) -> usize {
        self.accounts.load(Ordering::Relaxed) * WINDOW_FIRST + self.grown.load(Ordering::Relaxed)
    }
}

/// The queue lengths in front of a receiver's handler.
#[derive(Clone, Copy, Default)]
pub(crate) struct Waits {
    /// Messages that wait for capacity in the mailbox.
    pub(crate) line: usize,
    /// Messages in the mailbox, from any sender.
    pub(crate) mailbox: usize,
    /// Messages dequeued from the mailbox so far.
    pub(crate) handled: u64,
}

/// The receiver's view of one sending node.
pub(crate) struct Account {
    budget: Arc<Budget>,
    /// The credit channel: the first one opened to the receiver. `None` after its association has ended.
    channel: Option<u32>,
    /// The sender has closed that channel and opened no other to the receiver.
    closed: bool,
    window: usize,
    /// Bytes received and not yet credited back.
    held: usize,
    /// Messages received so far.
    came: u64,
    /// Batches not known to be handled: the received count after each, and its bytes.
    marks: VecDeque<(u64, usize)>,
    /// A mailbox position: once the handled count reaches the first number, the second number of received messages are done.
    placed: Option<(u64, u64)>,
    /// Bytes handled and not yet credited back.
    handled: usize,
    /// Credit that the sender assumed without a grant. It is deducted from later grants.
    surplus: usize,
}

impl Account {
    /// An account for a sender that has no channel to the receiver yet.
    pub(crate) fn new(budget: &Arc<Budget>) -> Account {
        budget.accounts.fetch_add(1, Ordering::Relaxed);
        Account {
            budget: budget.clone(),
            channel: None,
            closed: true,
            window: WINDOW_FIRST,
            held: 0,
            came: 0,
            marks: VecDeque::new(),
            placed: None,
            handled: 0,
            surplus: 0,
        }
    }

    /// If no channel was open, makes this the credit channel, for which the sender assumes `granted`. Returns any immediate
    /// grant.
    pub(crate) fn open(&mut self, channel: u32, granted: i64) -> Option<(u32, u64)> {
        if !self.closed {
            return None;
        }
        (self.channel, self.closed) = (Some(channel), false);
        self.held -= std::mem::take(&mut self.handled);
        let lacks = (self.window as i64 - self.held as i64).saturating_sub(granted);
        self.surplus = usize::try_from(lacks.saturating_neg()).unwrap_or(0);
        (lacks > 0).then_some((channel, lacks as u64))
    }

    /// Records that the sender closed `channel`, together with all others open at the time.
    pub(crate) fn close(&mut self, channel: u32) {
        self.closed |= self.channel == Some(channel);
    }

    /// Stops granting credit after an association ends, until the sender opens a channel again.
    pub(crate) fn disown(&mut self) {
        (self.channel, self.closed) = (None, true);
    }

    /// Records received messages. Returns false if the sender has far exceeded its credit.
    pub(crate) fn came(&mut self, count: u64, bytes: usize) -> bool {
        self.came += count;
        self.held += bytes;
        self.marks.push_back((self.came, bytes));
        self.held <= 2 * WINDOW_MAX + 2 * OVERSIZED
    }

    /// Whether enough bytes are held to justify checking the receiver's progress.
    pub(crate) fn is_worth_looking(&self) -> bool {
        self.held >= self.window / 4
    }

    /// A lower bound on the number of received messages that were handled.
    fn done(&mut self, waits: Waits) -> u64 {
        let Waits { line, mailbox, handled } = waits;
        let end = handled + mailbox as u64;
        let by_place = match self.placed {
            Some((at, came)) if handled >= at => {
                self.placed = None;
                came
            }
            // An incarnation exited, and its queue was discarded.
            Some((at, _)) if end + 2 < at => {
                self.placed = None;
                0
            }
            _ => 0,
        };
        if self.placed.is_none() && line == 0 {
            // A message being dequeued is in neither count.
            self.placed = Some((end + 1, self.came));
        }
        by_place.max(self.came.saturating_sub((line + mailbox) as u64))
    }

    /// The credit to grant now, if any, given the current queue lengths.
    pub(crate) fn settle(&mut self, waits: Waits) -> Option<(u32, u64)> {
        let done = self.done(waits);
        while let Some((_, bytes)) = self.marks.pop_front_if(|(came, _)| *came <= done) {
            self.handled += bytes;
        }
        let is_last = self.closed && self.handled == self.held;
        if self.handled == 0 || self.handled < self.window / 4 && !is_last {
            return None;
        }
        let handled = std::mem::take(&mut self.handled);
        self.held -= handled;
        let channel = self.channel?;
        let back = self.resize(handled);
        let kept = self.surplus.min(back);
        self.surplus -= kept;
        Some((channel, (back - kept) as u64)).filter(|(_, bytes)| *bytes > 0)
    }

    /// Resizes the window, and returns the credit for `handled` bytes plus or minus the change.
    fn resize(&mut self, handled: usize) -> usize {
        let less = self.budget.makes_way(self.window).min(handled);
        if less > 0 {
            self.shrink(less);
            return handled - less;
        }
        let keeps_up = self.held < self.window / 4 && !self.closed;
        let more = if keeps_up { self.window.min(WINDOW_MAX - self.window) } else { 0 };
        if more == 0 || !self.budget.try_take(more, self.window + more) {
            return handled;
        }
        self.window += more;
        handled + more
    }

    fn shrink(&mut self, bytes: usize) {
        self.window -= bytes;
        self.budget.give_back(bytes);
    }

    /// Handles credit that the sender returned.
    pub(crate) fn returned(&mut self, channel: u32, bytes: u64) {
        if self.channel != Some(channel) || self.closed {
            return;
        }
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let less = bytes.min(self.window - WINDOW_FIRST);
        self.shrink(less);
        self.surplus = self.surplus.saturating_sub(bytes - less);
    }

    /// Whether a job must track progress: the sender may stall before another message triggers a check, or has closed the
    /// channel.
    pub(crate) fn wants_watch(&self) -> bool {
        self.held >= self.window / 2 || self.closed && self.held > 0
    }

    /// The estimated unhandled bytes, and the window size.
    pub(crate) fn level(&self) -> (usize, usize) {
        (self.held, self.window)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.shrink(self.window - WINDOW_FIRST);
        self.budget.accounts.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits(mailbox: usize) -> Waits {
        Waits { mailbox, ..Waits::default() }
    }

    /// An account whose sender has just opened its first channel.
    fn open(channel: u32, budget: &Arc<Budget>) -> Account {
        let mut account = Account::new(budget);
        assert_eq!(account.open(channel, WINDOW_FIRST as i64), None);
        account
    }

    #[test]
    fn a_window_doubles_while_its_receiver_keeps_up_and_not_beyond_the_budget() {
        let budget = Arc::new(Budget::default());
        let mut account = open(7, &budget);
        let mut given = WINDOW_FIRST as u64;
        for _ in 0..20 {
            assert!(account.came(10, given as usize / 2));
            given -= given / 2;
            let (channel, more) = account.settle(waits(0)).expect("half of the window was handled");
            assert_eq!(channel, 7);
            given += more;
        }
        assert_eq!((given, budget.promised()), (WINDOW_MAX as u64, WINDOW_MAX));
        let others: Vec<Account> = (0..100).map(|channel| open(channel, &budget)).collect();
        let mut last = open(101, &budget);
        let rest = BUDGET - (WINDOW_MAX - WINDOW_FIRST);
        assert!(budget.try_take(rest, WINDOW_MAX));
        last.came(1, WINDOW_FIRST);
        assert_eq!(last.settle(waits(0)), Some((101, WINDOW_FIRST as u64)), "what was handled, and nothing more");
        account.came(1, WINDOW_MAX / 2);
        assert_eq!(account.settle(waits(0)), None, "a large window makes way for a small one");
        last.came(1, WINDOW_FIRST);
        assert_eq!(last.settle(waits(0)), Some((101, 2 * WINDOW_FIRST as u64)));
        budget.give_back(rest);
        drop((account, others, last));
        assert_eq!(budget.promised(), 0);
    }

    #[test]
    fn nothing_is_given_for_what_waits() {
        let budget = Arc::new(Budget::default());
        let mut account = open(1, &budget);
        account.came(10, WINDOW_FIRST);
        account.came(5, 1000);
        assert_eq!(account.settle(waits(15)), None);
        assert_eq!(account.settle(waits(6)), None, "a part of a batch is not known to be handled");
        assert!(account.wants_watch());
        assert!(matches!(account.settle(waits(5)), Some((1, bytes)) if bytes >= WINDOW_FIRST as u64));
        assert_eq!(account.level().0, 1000);
    }

    #[test]
    fn what_others_send_to_a_full_mailbox_keeps_no_credit_back() {
        let mut account = open(1, &Arc::default());
        account.came(10, WINDOW_FIRST);
        let at = |handled| Waits { line: 0, mailbox: 500, handled };
        assert_eq!(account.settle(at(0)), None);
        assert_eq!(account.settle(at(500)), None, "the last one that came has not had its turn");
        assert!(matches!(account.settle(at(501)), Some((1, bytes)) if bytes >= WINDOW_FIRST as u64));
        // Backlogged messages have no mailbox position yet, and an exited incarnation handles nothing more.
        account.came(10, WINDOW_FIRST);
        assert_eq!(account.settle(Waits { line: 3, ..at(2000) }), None);
        account.came(10, WINDOW_FIRST);
        assert_eq!(account.settle(at(2010)), None);
        let begun_anew = Waits { mailbox: 40, ..at(2020) };
        assert_eq!(account.settle(begun_anew), None);
        assert!(account.settle(Waits { handled: 2061, ..begun_anew }).is_some());
    }

    #[test]
    fn what_waits_is_not_forgotten_when_channels_are_closed_or_an_association_begins_anew() {
        let budget = Arc::new(Budget::default());
        let (mut account, credit) = (open(1, &budget), Credit::new("a".into()));
        credit.spend(WINDOW_FIRST);
        account.came(2, WINDOW_FIRST - 1000);
        account.came(1, 1000);
        account.close(1);
        assert_eq!(account.open(2, credit.begin()), None, "nothing was handled");
        account.close(1);
        let given = 2 * WINDOW_FIRST as u64 - 1000;
        assert_eq!(account.settle(waits(1)), Some((2, given)), "another channel names it");
        // That grant is in flight when all channels close again, so it no longer counts.
        account.close(2);
        assert_eq!(account.open(3, credit.begin()), Some((3, given)));
        account.disown();
        credit.reset_stream(credit.left());
        assert_eq!(credit.left(), 1, "one message may go");
        assert_eq!(account.open(9, credit.begin()), Some((9, given - 1)));
        account.close(9);
        assert!(account.wants_watch());
        assert_eq!(account.settle(waits(0)), Some((9, 1000)), "the last is given however little it is");
        assert!(!account.wants_watch());
    }

    #[test]
    fn what_a_sender_has_too_much_is_kept_of_what_it_gets_back() {
        let mut account = open(1, &Arc::default());
        account.came(1, WINDOW_FIRST);
        account.disown();
        assert_eq!(account.open(2, 1000), None);
        account.came(1, 1000);
        assert_eq!(account.settle(waits(1)), Some((2, 2 * WINDOW_FIRST as u64 - 1000)));
    }

    #[test]
    fn one_message_may_be_longer_than_what_is_left() {
        let credit = Credit::new("a".into());
        credit.spend(WINDOW_FIRST - 1);
        assert!(credit.has_capacity());
        credit.spend(1 << 20);
        assert!(!credit.has_capacity() && !credit.give((1 << 20) - 1));
        assert!(credit.give(1));
    }
}
