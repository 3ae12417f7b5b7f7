//! Checks a service against the `constraints` of a provider, with which Traefik ignores some services.

use compose::Node;

/// Understands `Label` and `!Label`, joined by `&&`. No service passes any other expression.
pub(super) fn check(expression: &str, service: &Node) -> Result<(), String> {
    let terms: Option<Vec<bool>> =
        expression.split("&&").map(|term| evaluate(term.trim(), service)).collect();
    match terms {
        None => Err(format!("Traefik may ignore the service: cannot evaluate the constraints {expression}")),
        Some(terms) if terms.contains(&false) => {
            Err(format!("Traefik ignores the service, which does not meet the constraints {expression}"))
        }
        Some(_) => Ok(()),
    }
}

fn evaluate(term: &str, service: &Node) -> Option<bool> {
    let parts = Vec::from_iter(term.split(['`', '"']).map(str::trim));
    let [function @ ("Label(" | "!Label("), key, ",", value, ")"] = parts[..] else { return None };

    let owners = std::iter::once(service).chain(service.get("deploy"));
    let mut labels = owners.flat_map(|owner| owner.entries("labels"));
    let has_label = labels.any(|(name, node)| name == key && node.text() == Some(value));
    Some(has_label != function.starts_with('!'))
}
