//! Finds the app for a path.

use std::sync::Arc;

use crate::app::App;

/// The routes of a node.
#[derive(Default, PartialEq)]
pub(crate) struct Routes {
    /// Longest first; `None` until the node has read the catalog.
    list: Option<Vec<Route>>,
}

#[derive(PartialEq)]
pub(crate) struct Route {
    pub(crate) path: String,
    pub(crate) target: Target,
}

/// The active version of an app on this node.
#[derive(Clone)]
pub(crate) enum Target {
    Loading,
    Ready(Arc<App>),
    /// It does not compile or start here.
    Broken,
}

impl PartialEq for Target {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Ready(one), Self::Ready(other)) => Arc::ptr_eq(one, other),
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }
}

impl Routes {
    pub(crate) fn new(mut list: Vec<Route>) -> Self {
        list.sort_by_key(|route| std::cmp::Reverse(route.path.len()));
        Self { list: Some(list) }
    }

    /// The target of the longest route that has this path.
    pub(crate) fn find(&self, path: &str) -> Option<Target> {
        let Some(list) = &self.list else { return Some(Target::Loading) };
        list.iter().find(|route| below(&route.path, path).is_some()).map(|route| route.target.clone())
    }

    /// Whether no request would wait for the catalog or the compiler.
    pub(crate) fn are_loaded(&self) -> bool {
        self.list.as_ref().is_some_and(|list| list.iter().all(|route| route.target != Target::Loading))
    }
}

/// The rest of a path after a route: empty, or with a slash at its start. `None` for other paths.
pub(crate) fn below<'a>(route: &str, path: &'a str) -> Option<&'a str> {
    path.strip_prefix(route.trim_end_matches('/')).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}
