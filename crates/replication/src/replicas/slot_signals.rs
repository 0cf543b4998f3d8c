//! Tells a fetch which of its partitions have made progress, with one bit for each slot.
//!
//! A partition sets the slot's bit and then raises its block. The fetch lowers the block and then
//! takes the bits. All of that is sequentially consistent, so every bit is either taken or followed
//! by a raised block, and a fetch that takes a bit sees the progress that preceded it.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;

const BLOCK_WORDS: usize = 16;
const BLOCK_SLOTS: usize = 64 * BLOCK_WORDS;
/// A sender lapses after this many repetitions of a signal that was not taken, so that slow and
/// abandoned sessions cost a busy partition nothing.
const MAX_REPEATS: u8 = 4;

/// The receiving end for all slots of a fetch session.
#[derive(Debug, Default)]
pub(super) struct SlotSignals {
    blocks: Vec<Arc<SignalBlock>>,
}

#[derive(Debug, Default)]
#[repr(C)]
struct SignalBlock {
    /// Shared by all blocks.
    fetch: Arc<AtomicWaker>,
    is_raised: AtomicBool,
    words: [SignalWord; BLOCK_WORDS],
}

#[derive(Debug, Default)]
struct SignalWord {
    signalled: AtomicU64,
    lapsed: AtomicU64,
}

/// Signals one slot.
#[derive(Debug)]
pub(super) struct SignalSender {
    block: Arc<SignalBlock>,
    slot: u32,
    repeats: u8,
}

impl SlotSignals {
    pub(super) fn sender(&mut self, slot: u32) -> SignalSender {
        let index = slot as usize / BLOCK_SLOTS;
        while self.blocks.len() <= index {
            let fetch = self.blocks.first().map(|it| Arc::clone(&it.fetch)).unwrap_or_default();
            let (is_raised, words) = Default::default();
            self.blocks.push(Arc::new(SignalBlock { fetch, is_raised, words }));
        }
        SignalSender { block: Arc::clone(&self.blocks[index]), slot, repeats: 0 }
    }

    /// Whether `sender` signals this slot.
    pub(super) fn is_sender_of(&self, slot: u32, sender: &SignalSender) -> bool {
        let block = self.blocks.get(slot as usize / BLOCK_SLOTS);
        sender.slot == slot && block.is_some_and(|it| Arc::ptr_eq(it, &sender.block))
    }

    /// Passes each signalled slot to `receive`, and whether one of its senders has lapsed.
    pub(super) fn take(&self, mut receive: impl FnMut(u32, bool)) {
        let take = |bits: &AtomicU64| if bits.load(SeqCst) == 0 { 0 } else { bits.swap(0, SeqCst) };
        for (block, first) in self.blocks.iter().zip((0..).map(|it| it * BLOCK_SLOTS)) {
            if !block.is_raised.load(SeqCst) {
                continue;
            }
            block.is_raised.store(false, SeqCst);
            for (index, word) in block.words.iter().enumerate() {
                let signalled = take(&word.signalled);
                let lapsed = take(&word.lapsed);
                let mut bits = signalled | lapsed;
                while bits != 0 {
                    let bit = bits.trailing_zeros();
                    receive((first + 64 * index) as u32 + bit, (lapsed >> bit) & 1 == 1);
                    bits &= bits - 1;
                }
            }
        }
    }

    /// Ready while there may be signals to take.
    pub(super) fn poll(&self, context: &Context<'_>) -> Poll<()> {
        let is_raised = || self.blocks.iter().any(|block| block.is_raised.load(SeqCst));
        if let Some(block) = self.blocks.first().filter(|_| !is_raised()) {
            block.fetch.register(context.waker());
        }
        if is_raised() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Forgets the task that has polled, so that an abandoned session does not keep its memory.
    pub(super) fn stop_waiting(&self) {
        if let Some(block) = self.blocks.first() {
            block.fetch.take();
        }
    }
}

impl SignalSender {
    /// Signals the slot. Returns false if the sender has lapsed, and must be dropped.
    #[must_use]
    pub(super) fn send(&mut self) -> bool {
        let SignalBlock { fetch, is_raised, words } = &*self.block;
        let (word, bit) = (&words[self.slot as usize / 64 % BLOCK_WORDS], 1 << (self.slot % 64));
        let is_repeat = word.signalled.fetch_or(bit, SeqCst) & bit != 0;
        self.repeats = if is_repeat { self.repeats + 1 } else { 0 };
        let lapses = self.repeats >= MAX_REPEATS;
        if lapses {
            word.lapsed.fetch_or(bit, SeqCst);
        }
        if !is_raised.load(SeqCst) {
            is_raised.store(true, SeqCst);
            fetch.wake();
        }
        !lapses
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    fn take(signals: &SlotSignals) -> Vec<(u32, bool)> {
        let mut taken = Vec::new();
        signals.take(|slot, has_lapsed| taken.push((slot, has_lapsed)));
        taken
    }

    #[test]
    fn each_signal_is_taken_once_in_every_block() {
        let mut signals = SlotSignals::default();
        let slots = [0, 63, 64, 1_023, 1_024, 5_000];
        slots.iter().for_each(|slot| assert!(signals.sender(*slot).send()));
        assert_eq!(take(&signals), slots.map(|slot| (slot, false)));
        assert_eq!(take(&signals), []);
    }

    #[test]
    fn a_sender_lapses_only_if_its_signals_are_not_taken() {
        let mut signals = SlotSignals::default();
        let mut sender = signals.sender(7);
        for _ in 0..3 * MAX_REPEATS {
            assert!(sender.send());
            assert_eq!(take(&signals), [(7, false)]);
        }
        assert!((0..MAX_REPEATS).all(|_| sender.send()));
        assert!(!sender.send());
        assert_eq!(take(&signals), [(7, true)]);
    }

    #[tokio::test]
    async fn no_signal_of_concurrent_senders_is_lost() {
        let mut signals = SlotSignals::default();
        let threads = [0, 1].map(|parity| {
            let senders: Vec<_> = (0..20_000).map(|it| signals.sender(2 * it + parity)).collect();
            std::thread::spawn(move || senders.into_iter().all(|mut it| it.send()))
        });
        let mut count = 0;
        while count < 40_000 {
            poll_fn(|context| signals.poll(context)).await;
            count += take(&signals).len();
        }
        assert_eq!((count, threads.map(|it| it.join().unwrap())), (40_000, [true; 2]));
    }
}
