//! Lists, pulls, loads and removes images, and checks logins.

use engine::local::Local;

use crate::error::Error;
use crate::request::Request;
use crate::response::Answer;

pub async fn route(_: &Local, method: &str, path: &[&str], _: Request) -> Answer {
    Err(Error::unsupported_endpoint(method, path))
}
