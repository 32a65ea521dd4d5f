//! The replay window: which datagrams of one sender process were received.

/// The size of the window. A datagram is dropped if its number is lower than the greatest one by
/// this much or more.
pub(crate) const WINDOW_NUMBERS: u64 = 128;

/// The received numbers (RFC 4303, section 3.4.3): the greatest one, and a bit for each number
/// below it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Window {
    greatest: u64,
    /// Bit `n` is set if `greatest - n` was received.
    received: u128,
}

impl Window {
    /// Returns true if `number` is new, and marks it as received.
    pub(crate) fn take(&mut self, number: u64) -> bool {
        if self.received == 0 || number > self.greatest {
            let ahead = number.saturating_sub(self.greatest);
            let moved = u32::try_from(ahead)
                .ok()
                .and_then(|by| self.received.checked_shl(by));
            self.received = moved.unwrap_or_default() | 1;
            self.greatest = number;
            return true;
        }
        let behind = self.greatest - number;
        if behind >= WINDOW_NUMBERS {
            return false;
        }
        let bit = 1_u128 << behind;
        let is_new = self.received & bit == 0;
        self.received |= bit;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_number_is_accepted_once_if_it_is_inside_the_window() {
        let mut window = Window::default();
        assert!(window.take(5));
        assert!(!window.take(5));
        assert!(window.take(0), "late, but inside the window");
        assert!(window.take(5 + WINDOW_NUMBERS));
        assert!(!window.take(5), "older than the window");
        assert!(window.take(6));
        assert!(!window.take(6));
        assert!(window.take(u64::MAX));
        assert!(!window.take(u64::MAX));
        assert!(!window.take(7));
        let mut fresh = Window::default();
        assert!(fresh.take(0));
        assert!(!fresh.take(0));
        assert!(fresh.take(1));
    }

    proptest! {
        #[test]
        fn no_number_is_accepted_twice_in_any_order(numbers in proptest::collection::vec(0_u64..400, 0..400)) {
            let mut window = Window::default();
            let mut taken = BTreeSet::new();
            let mut greatest = 0;
            for number in numbers {
                let is_near = number + WINDOW_NUMBERS > greatest;
                let expected = is_near && !taken.contains(&number);
                prop_assert_eq!(window.take(number), expected, "{}", number);
                if expected {
                    taken.insert(number);
                }
                greatest = greatest.max(number);
            }
        }
    }
}
