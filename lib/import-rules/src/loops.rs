//! The rule that only the code that starts a control loop imports it. So no loop imports another, not even
//! through a third file.

use crate::modules::{Import, Module, Modules};

/// A module is a control loop if it implements one of these traits for a driver.
const LOOP_TRAITS: [&str; 2] = ["Reconciler", "Executor"];
/// A loop without a driver has a function that takes this type.
const LOOP_CONTEXT: &str = "LeaderContext";

/// The modules that drive and start the loops.
const WIRING: [&str; 4] = ["infra::reconcile", "infra::operation", "control::leader", "assembly"];

const REMEDY: &str = "Loops meet only in the store. Move the shared rule out of the loop, for example to \
                      manager/src/rules.";

pub fn check(modules: &Modules, imports: &[Import<'_>]) -> Vec<String> {
    let loops = Vec::from_iter(modules.iter().filter(|module| is_loop(module)));
    // Modules are sorted by name, so this finds the innermost loop.
    let loop_of = |module: &Module| loops.iter().rfind(|control_loop| control_loop.contains(module));

    let is_allowed = |import: &Import<'_>| match (loop_of(import.from), loop_of(import.to)) {
        (_, None) => true,
        (Some(own), Some(imported)) => own.name == imported.name,
        // A group may re-export its loop. Whoever uses that name still imports the loop.
        (None, Some(imported)) => is_wiring(import.from) || import.from.contains(imported),
    };

    let forbidden = imports.iter().filter(|import| !is_allowed(import));
    forbidden.map(|import| format!("A file imports a control loop:\n  {import}\n{REMEDY}")).collect()
}

fn is_loop(module: &Module) -> bool {
    let has_driver = LOOP_TRAITS.iter().any(|name| module.source.implemented_traits.contains(*name));
    let drives_itself = module.source.parameter_types.contains(LOOP_CONTEXT);
    (has_driver || drives_itself) && !is_wiring(module)
}

fn is_wiring(module: &Module) -> bool {
    WIRING.contains(&module.name.join("::").as_str())
}
