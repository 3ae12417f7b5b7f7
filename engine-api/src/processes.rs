//! Reaches into containers: attach, exec, their processes and their files.

use engine::local::Local;
use engine::local::processes::Target;

use crate::error::Error;
use crate::request::Request;
use crate::response::Answer;

pub async fn route(_: &Local, method: &str, path: &[&str], _: Request) -> Answer {
    Err(Error::unsupported_endpoint(method, path))
}

#[allow(dead_code)]
pub async fn route_container(_: &Local, target: Target, method: &str, action: &str, _: Request) -> Answer {
    Err(Error::unsupported_endpoint(method, &["containers", &target.id, action]))
}
