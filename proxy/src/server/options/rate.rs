//! Limits the rate of each client's requests, with the generic cell rate algorithm.
//!
//! Invariant: memory is bounded, and no client is forgotten before its allowance is full again.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use proto::model::RateLimit;
use tokio::time::Instant;

use crate::server::admission::client;

const MAX_CLIENTS: usize = 100_000;
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

pub struct RateLimiter {
    /// The time in which a client earns one request.
    interval: Duration,
    /// The time by which a client may be ahead of its rate.
    tolerance: Duration,
    clients: Mutex<Clients>,
}

struct Clients {
    /// The time at which each client's allowance is full again.
    full_at: HashMap<IpAddr, Instant>,
    /// The clients that find the table full share this entry.
    overflow: Instant,
    next_sweep: Instant,
}

impl RateLimiter {
    pub fn new(limit: &RateLimit, now: Instant) -> Self {
        let interval = limit.period / limit.requests;
        let clients = Clients { full_at: HashMap::new(), overflow: now, next_sweep: now };
        Self { interval, tolerance: interval.saturating_mul(limit.burst - 1), clients: clients.into() }
    }

    /// Counts a request, or returns the time until the client may send one.
    pub fn admit(&self, address: IpAddr, now: Instant) -> Result<(), Duration> {
        let mut clients = self.clients.lock();
        let full_at = clients.entry(client(address), now);

        self.judge(*full_at, now)?;
        *full_at = now.max(*full_at) + self.interval;
        Ok(())
    }

    /// Does the same without counting.
    pub fn check(&self, address: IpAddr, now: Instant) -> Result<(), Duration> {
        let mut clients = self.clients.lock();
        if clients.full_at.len() >= MAX_CLIENTS {
            return self.judge(*clients.entry(client(address), now), now);
        }
        clients.full_at.get(&client(address)).map_or(Ok(()), |full_at| self.judge(*full_at, now))
    }

    /// Takes back the count of one request.
    pub fn refund(&self, address: IpAddr, now: Instant) {
        let mut clients = self.clients.lock();
        let full_at = clients.entry(client(address), now);
        *full_at = now + full_at.saturating_duration_since(now).saturating_sub(self.interval);
    }

    fn judge(&self, full_at: Instant, now: Instant) -> Result<(), Duration> {
        match full_at.saturating_duration_since(now).saturating_sub(self.tolerance) {
            Duration::ZERO => Ok(()),
            wait => Err(wait),
        }
    }
}

/// The value of `Retry-After`.
pub fn whole_seconds(wait: Duration) -> u32 {
    wait.as_secs_f64().ceil() as u32
}

impl Clients {
    fn entry(&mut self, client: IpAddr, now: Instant) -> &mut Instant {
        if now >= self.next_sweep {
            self.full_at.retain(|_, full_at| *full_at > now);
            self.full_at.shrink_to_fit();
            self.next_sweep = now + SWEEP_INTERVAL;
        }

        if self.full_at.len() < MAX_CLIENTS {
            return self.full_at.entry(client).or_insert(now);
        }
        self.full_at.get_mut(&client).unwrap_or(&mut self.overflow)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn two_a_second(now: Instant) -> RateLimiter {
        RateLimiter::new(&RateLimit { requests: 2, period: SECOND, burst: 5 }, now)
    }

    fn admitted(limiter: &RateLimiter, address: &str, now: Instant) -> usize {
        (0..100).filter(|_| limiter.admit(address.parse().unwrap(), now).is_ok()).count()
    }

    #[test]
    fn a_client_gets_its_burst_and_then_its_rate() {
        let start = Instant::now();
        let limiter = two_a_second(start);

        assert_eq!(admitted(&limiter, "192.0.2.1", start), 5);
        assert_eq!(limiter.admit([192, 0, 2, 1].into(), start), Err(SECOND / 2));
        assert_eq!(admitted(&limiter, "192.0.2.2", start), 5);
        assert_eq!(admitted(&limiter, "192.0.2.1", start + SECOND), 2);
        assert_eq!(admitted(&limiter, "192.0.2.1", start + 9 * SECOND), 5);
    }

    #[test]
    fn an_ipv6_network_is_one_client() {
        let now = Instant::now();
        let limiter = two_a_second(now);

        assert_eq!(admitted(&limiter, "2001:db8::1", now), 5);
        assert_eq!(admitted(&limiter, "2001:db8::2", now), 0);
    }

    #[test]
    fn newcomers_share_an_allowance_while_the_table_is_full() {
        let start = Instant::now();
        let limiter = two_a_second(start);
        for bits in 0..MAX_CLIENTS as u32 {
            limiter.admit(Ipv4Addr::from_bits(bits).into(), start).unwrap();
        }

        assert_eq!(admitted(&limiter, "192.0.2.1", start), 5);
        assert_eq!(admitted(&limiter, "192.0.2.2", start), 0);
        assert_eq!(admitted(&limiter, "0.0.0.1", start), 4);

        assert_eq!(admitted(&limiter, "192.0.2.2", start + SWEEP_INTERVAL), 5);
        assert_eq!(limiter.clients.lock().full_at.len(), 1);
    }
}
