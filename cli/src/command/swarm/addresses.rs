//! The address options of `swarm init`, `swarm join` and `swarm snapshot restore`.

use clap::Args;

#[derive(Debug, Default, Args)]
pub struct Addresses {
    /// Address at which other nodes reach this one: <ip|interface>[:port] [default: the machine's address if
    /// it has only one; for "swarm join", the address from which it reaches the manager]
    #[arg(long = "advertise-addr", default_value = "", hide_default_value = true, value_name = "ADDR")]
    pub advertise: String,
    /// Address on which this node listens if it is a manager: <ip|interface>[:port] [default: 0.0.0.0:2377,
    /// or [::]:2377 with an IPv6 --advertise-addr]
    #[arg(long = "listen-addr", default_value = "", hide_default_value = true, value_name = "ADDR")]
    pub listen: String,
    /// Address or interface for traffic between tasks [default: the address of --advertise-addr]
    #[arg(long = "data-path-addr", default_value = "", hide_default_value = true, value_name = "ADDR")]
    pub data_path: String,
}
