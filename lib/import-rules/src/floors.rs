//! The rule that the manager has floors: code uses only the floors below it, and the parts of one folder do not use
//! each other in a circle.

use crate::circles::{self, Arrow};
use crate::modules::Import;

const CRATE_DIRECTORY: &str = "manager/src";
/// From the top.
const FLOORS: [&str; 7] = ["assembly", "api", "control", "features", "infra", "rules", "error"];

const REMEDY: &str = "Move what is shared to a lower floor, usually to manager/src/rules.";

pub fn check(imports: &[Import<'_>]) -> Vec<String> {
    let imports = imports.iter().filter(|import| import.from.file.starts_with(CRATE_DIRECTORY));
    let (between_floors, within_floors): (Vec<_>, Vec<_>) =
        imports.filter_map(between_siblings).partition(|arrow| arrow.from.len() == 1);

    let upwards = between_floors.iter().filter(|arrow| !leads_down(arrow));
    let upwards = upwards
        .map(|arrow| format!("An import does not lead to a lower floor:\n  {}\n{REMEDY}", arrow.import));
    let circles = circles::find(within_floors.into_iter()).into_iter();
    let circles = circles.map(|steps| format!("Folders import each other in a circle:\n  {steps}\n{REMEDY}"));
    upwards.chain(circles).collect()
}

/// The arrow between the outermost modules that separate the two files. There is none from a module to its own parts.
fn between_siblings<'a>(import: &'a Import<'a>) -> Option<Arrow<'a>> {
    let from = &import.from.name;
    let to = &import.to.name;
    let fork = from.iter().zip(to).position(|(own, other)| own != other)?;
    Some(Arrow { from: &from[..=fork], to: &to[..=fork], import })
}

fn leads_down(arrow: &Arrow<'_>) -> bool {
    let depth = |module: &[String]| FLOORS.iter().position(|floor| *floor == module[0]);
    depth(arrow.from).zip(depth(arrow.to)).is_some_and(|(from, to)| from < to)
}
