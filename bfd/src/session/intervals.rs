//! Intervals in force while the peer does not know the new ones yet (RFC 5880 sections 6.5 and 6.8.3).

/// Minimum transmit interval in microseconds while the session is not up (RFC 5880 section 6.8.3).
const SLOW: u32 = 1_000_000;

/// Minimum intervals of both directions, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MinIntervals {
    /// Desired Min TX Interval.
    pub(super) tx: u32,
    /// Required Min RX Interval.
    pub(super) rx: u32,
}

impl MinIntervals {
    fn slow(self) -> Self {
        Self { tx: self.tx.max(SLOW), ..self }
    }
}

/// Local intervals, and the Poll Sequence that announces new ones to the peer. One sequence runs at a time: a change in
/// the meantime starts the next one, so that a Final never confirms what was not polled.
#[derive(Debug)]
pub(super) struct Intervals {
    configured: MinIntervals,
    /// Intervals that the peer knows.
    confirmed: MinIntervals,
    /// Intervals of the Poll Sequence under way.
    polled: Option<MinIntervals>,
    /// Whether a packet with Poll was sent since the sequence began.
    poll_sent: bool,
}

impl Intervals {
    /// Intervals of a session that is not up.
    pub(super) fn new(configured: MinIntervals) -> Self {
        Self { configured, confirmed: configured.slow(), polled: None, poll_sent: false }
    }

    pub(super) fn configure(&mut self, configured: MinIntervals, up: bool) {
        self.configured = configured;
        if up {
            self.poll();
        } else {
            *self = Self::new(configured);
        }
    }

    /// Begins a Poll Sequence if the peer does not know the configured intervals and none is under way.
    pub(super) fn poll(&mut self) {
        if self.polled.is_none() && self.configured != self.confirmed {
            self.polled = Some(self.configured);
            self.poll_sent = false;
        }
    }

    /// Ends the Poll Sequence after a packet with Final.
    pub(super) fn receive_final(&mut self) {
        if self.poll_sent
            && let Some(polled) = self.polled.take()
        {
            self.confirmed = polled;
            self.poll();
        }
    }

    /// Falls back to the slow interval, as the session is not up any more.
    pub(super) fn reset(&mut self) {
        *self = Self::new(self.configured);
    }

    pub(super) fn is_polling(&self) -> bool {
        self.polled.is_some()
    }

    /// Poll bit of the packet that is sent now.
    pub(super) fn send_poll(&mut self) -> bool {
        self.poll_sent |= self.is_polling();
        self.is_polling()
    }

    /// Intervals that packets advertise.
    pub(super) fn advertised(&self) -> MinIntervals {
        self.polled.unwrap_or(self.confirmed)
    }

    /// Transmit interval in force: a longer one only once the peer knows it.
    pub(super) fn tx(&self) -> u32 {
        self.advertised().tx.min(self.confirmed.tx)
    }

    /// Receive interval in force: a shorter one only once the peer knows it.
    pub(super) fn rx(&self) -> u32 {
        self.advertised().rx.max(self.confirmed.rx)
    }
}
