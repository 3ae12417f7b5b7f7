//! Machines wear out: files are damaged, helper processes die, and clocks go wrong.

mod clock;
mod files;
mod full_manager;
mod helpers;
mod identity;
mod stalled_manager;
mod torn_writes;

/// Prints the status with which the host's own proxy answers for the route `web.internal`.
const GET_ROUTE: &str = "curl -sS -m 5 -o /dev/null -w 'status %{http_code}' --noproxy '*' --cacert root.pem \
                         --connect-to ::127.0.0.1: https://web.internal";
