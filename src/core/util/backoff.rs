//! Exponential backoff: the pauses between attempts that fail.

use std::time::Duration;

/// A delay that doubles after each failure, up to a limit.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    delay: Duration,
}

impl Backoff {
    /// Begins with the delay `first`, and never exceeds `max`.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self {
            first,
            max,
            delay: first,
        }
    }

    /// Returns the current delay.
    #[must_use]
    pub const fn delay(&self) -> Duration {
        self.delay
    }

    /// Returns the current delay, and doubles it for the next failure.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay;
        self.delay = self.max.min(delay.saturating_mul(2));
        delay
    }

    /// Makes the current delay at least `delay`, within the limit.
    pub fn raise_to(&mut self, delay: Duration) {
        self.delay = self.delay.max(delay).min(self.max);
    }

    /// Goes back to the first delay.
    pub const fn reset(&mut self) {
        self.delay = self.first;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_its_limit_until_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(7));
        assert_eq!(
            [(); 4].map(|()| backoff.next_delay().as_secs()),
            [2, 4, 7, 7]
        );
        backoff.reset();
        assert_eq!(backoff.delay().as_secs(), 2);
    }
}
