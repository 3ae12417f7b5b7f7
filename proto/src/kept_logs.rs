//! Says which logs of former tasks a selector names. A node chooses by this, and its manager checks it.

use crate::wire::{KeptLogSelector, LogContext};

impl KeptLogSelector {
    /// Roles rest on the stack, so a service with the same name in another stack does not match.
    pub fn selects(&self, context: &LogContext) -> bool {
        let Some(former) = &context.former else { return false };

        let is_of_stack =
            self.stack.is_empty() || self.stack == former.stack || self.more_stacks.contains(&former.stack);
        let has_name = self.service_names.is_empty() || self.service_names.contains(&former.service_name);
        let has_id = self.ids.is_empty()
            || self.ids.contains(&context.service_id)
            || self.ids.iter().any(|id| context.task_id.starts_with(id));
        is_of_stack && has_name && has_id
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::FormerTask;

    #[test]
    fn a_namesake_from_another_stack_or_from_none_is_not_selected() {
        let log = |stack: &str, service_id: &str| LogContext {
            service_id: service_id.into(),
            former: Some(FormerTask { stack: stack.into(), service_name: "shop_web".into(), slot: 1 }),
            ..LogContext::default()
        };
        let by_name = KeptLogSelector {
            stack: "shop".into(),
            service_names: vec!["shop_web".into()],
            ..Default::default()
        };
        assert!(by_name.selects(&log("shop", "removed")));
        assert!(!by_name.selects(&log("blog", "removed")));
        assert!(!by_name.selects(&log("", "removed")));

        let by_id = KeptLogSelector { ids: vec!["present".into()], ..by_name };
        assert!(by_id.selects(&log("shop", "present")));
        assert!(!by_id.selects(&log("shop", "removed")));
    }
}
