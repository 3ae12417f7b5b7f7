//! The network options that only a new swarm takes, in `swarm init` and `node add --init`.

use clap::Args;
use proto::local::InitRequest;

const DEFAULT_MASK_LENGTH: u32 = 24;

#[derive(Debug, Args)]
pub struct NetworkDefaults {
    /// UDP port for traffic between tasks, 1024 to 49151 [default: 4789]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u32).range(1024..=49151))]
    data_path_port: Option<u32>,
    /// Address pool for the subnets of networks that are created without one; repeatable
    /// [default: 10.0.0.0/8 and, for IPv6, an fd00::/8 block of the swarm's own]
    #[arg(long, value_delimiter = ',', value_name = "CIDR")]
    default_addr_pool: Vec<String>,
    /// Prefix length of the IPv4 subnets from these pools; IPv6 subnets have 64 bits
    #[arg(long, default_value_t = DEFAULT_MASK_LENGTH, value_name = "BITS")]
    default_addr_pool_mask_length: u32,
}

impl Default for NetworkDefaults {
    fn default() -> Self {
        Self {
            data_path_port: None,
            default_addr_pool: Vec::new(),
            default_addr_pool_mask_length: DEFAULT_MASK_LENGTH,
        }
    }
}

impl NetworkDefaults {
    pub fn is_default(&self) -> bool {
        self.data_path_port.is_none()
            && self.default_addr_pool.is_empty()
            && self.default_addr_pool_mask_length == DEFAULT_MASK_LENGTH
    }

    /// Returns a request in which only these options are set.
    pub fn request(&self) -> InitRequest {
        InitRequest {
            data_path_port: self.data_path_port.unwrap_or_default(),
            default_addr_pool: self.default_addr_pool.clone(),
            default_addr_pool_mask_length: self.default_addr_pool_mask_length,
            ..InitRequest::default()
        }
    }
}
