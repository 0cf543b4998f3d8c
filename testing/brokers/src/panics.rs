//! Records panics. A bug in a broker panics and would terminate a real process, but in a simulation
//! it only ends one task.

use std::cell::RefCell;
use std::sync::Once;

thread_local! {
    /// The first panic on this thread since the last [`watch`].
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Starts recording, and forgets earlier panics.
pub fn watch() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if turmoil::in_simulation() {
                FIRST.with_borrow_mut(|first| _ = first.get_or_insert(format!("a panic: {info}")));
            } else {
                before(info);
            }
        }));
    });
    FIRST.take();
}

/// Describes the first panic of a simulated task on this thread since the last [`watch`].
pub fn first() -> Option<String> {
    FIRST.with_borrow(Clone::clone)
}
