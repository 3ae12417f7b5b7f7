//! The ids and names of containers.

use rand::seq::IndexedRandom;

use crate::container::Error;
use crate::name::{is_name, random_id};

/// The longest name that DNS can serve.
const MAX_NAME_BYTES: usize = 253;
const ADJECTIVES: &str = "agile amber bold brave brisk calm clever cosy daring eager early fair fancy gentle glad golden \
    happy hardy humble jolly keen kind lively loyal lucky merry mild modest neat nimble noble patient plucky polite proud quick \
    quiet rapid ready shy silent sleek smart snug steady sunny swift tidy warm wise witty young";
const ANIMALS: &str = "ant badger beaver bee bison crane cricket dolphin eagle falcon ferret finch fox gecko hare heron \
    herring ibis koala lark lemur lynx marten mole moose moth newt orca otter owl panda pike puffin quail raven robin salmon \
    seal sparrow starling stork swan tapir tern toucan trout turtle walrus wasp whale wren yak";

/// 64 hexadecimal digits.
pub(super) fn new_id() -> String {
    loop {
        let id = random_id();
        // The first digits are the host name, and programs would take a number for an address.
        if !id.bytes().take(crate::dns::SHORT_ID).all(|digit| digit.is_ascii_digit()) {
            return id;
        }
    }
}

/// A name such as `calm_otter`. After an attempt has met a name that is in use, it ends with a number.
pub(super) fn generate(attempt: u32) -> String {
    let choose = |words: &'static str| {
        Vec::from_iter(words.split_whitespace()).choose(&mut rand::rng()).copied().unwrap_or_default()
    };
    let number = if attempt == 0 { String::new() } else { rand::random_range(1..100 * attempt).to_string() };
    format!("{}_{}{number}", choose(ADJECTIVES), choose(ANIMALS))
}

/// Returns the name without the slash with which Docker's API writes names.
pub(super) fn checked(given: &str) -> Result<&str, Error> {
    let name = given.strip_prefix('/').unwrap_or(given);
    if is_name(name, MAX_NAME_BYTES) { Ok(name) } else { Err(Error::Name(given.to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Owner;

    #[test]
    fn generated_ids_and_names_are_valid() {
        for attempt in 0..100 {
            assert_eq!(Owner::of(&new_id()), Owner::User);
            checked(&generate(attempt)).unwrap();
        }
    }

    #[test]
    fn a_name_cannot_be_a_path_or_an_option() {
        assert_eq!(checked("/web.1").unwrap(), "web.1");
        for name in ["", "/", "-rf", "../x", "a/b", "//ab", "a b", "größe", &"a".repeat(254)] {
            assert!(checked(name).is_err(), "{name}");
        }
    }
}
