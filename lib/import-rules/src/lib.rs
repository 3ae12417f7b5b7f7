//! Checks the rules for imports that the compiler does not enforce. See "Imports" in
//! `docs/internals/architecture.md`.
//!
//! `source` reads the paths that one file names, and `modules` resolves them to other files of the crate.
//! `circles`, `floors` and `loops` each check one rule. A test of this crate applies them to the workspace.
//!
//! Only paths count as imports. A method call does not, nor does code that exists only for tests.

mod circles;
mod floors;
mod loops;
mod modules;
mod source;
#[cfg(test)]
mod tests;

use std::io;
use std::path::Path;

use self::modules::Modules;

/// Returns a message for each violation in the crate whose root is the file `root`.
pub fn check(root: &Path, read: &impl Fn(&Path) -> io::Result<String>) -> io::Result<Vec<String>> {
    let modules = Modules::load(root, read)?;
    let imports = modules.imports();

    Ok([circles::check(&imports), floors::check(&imports), loops::check(&modules, &imports)].concat())
}
