//! Authorization of admin requests, with the same users as the client port.

use std::net::SocketAddr;

use amaters_cluster::tls::{Identity, Role};
use amaters_cluster_core::NodeId;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, Method};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::authentication::ClientIdentity;
use crate::resp::Access;
use crate::resp::acl::{KeyAccess, Login};

/// Whether a request is a health check, which has no password. HAProxy sends `OPTIONS /` unless its
/// configuration names another request.
pub(super) fn is_health_check(method: &Method, path: &str) -> bool {
    match path {
        "/healthz" | "/readyz" => method != Method::POST,
        "/" => method == Method::OPTIONS,
        _ => false,
    }
}

/// The sender of a request.
#[derive(Clone, Debug)]
pub(crate) struct Requester {
    pub(crate) login: Login,
    /// The node whose certificate the client used; `None` for other clients.
    pub(super) node: Option<NodeId>,
}

/// Why a request is denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AccessDenied {
    /// No credentials were given.
    NoLogin,
    WrongPassword,
    /// The user lacks this permission.
    NoRight(&'static str),
}

impl Requester {
    /// Authenticates a request. If the users that this node knows reject the password, `catch_up`
    /// brings them up to date, as for [`Access::log_in`].
    pub(super) async fn of(
        access: &Access,
        (caller, remote): (&ClientIdentity, SocketAddr),
        headers: &HeaderMap,
        catch_up: impl Future<Output = bool>,
    ) -> Result<Self, AccessDenied> {
        let certificate = if let ClientIdentity::Authenticated(identity) = caller { Some(identity) } else { None };
        let node = match certificate {
            Some(Identity { role: Role::Node(id), .. }) => Some(*id),
            _ => None,
        };
        let login = match headers.get(AUTHORIZATION) {
            None => Login::begin(access, certificate),
            Some(given) => {
                let given = given.to_str().ok().and_then(|given| given.split_once(' '));
                let given = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
                let given = given
                    .and_then(|(_, given)| BASE64_STANDARD.decode(given.trim_start()).ok())
                    .ok_or(AccessDenied::WrongPassword)?;
                let colon = given.iter().position(|byte| *byte == b':').ok_or(AccessDenied::WrongPassword)?;
                access
                    .log_in(remote, &given[..colon], &given[colon + 1..], catch_up)
                    .await
                    .ok_or(AccessDenied::WrongPassword)?
            }
        };
        Ok(Self { login, node })
    }

    /// Whether the user may change the cluster.
    pub(super) fn may_order(&self) -> bool {
        self.login.user().is_some_and(|user| user.may_all_of("admin"))
    }

    /// Checks the permission for a request. The handlers check the rest: whether the user may read
    /// the keys that `/changes` names, and that a node adds no member but itself.
    pub(super) fn check(&self, method: &Method, path: &str) -> Result<(), AccessDenied> {
        let is_order = method == Method::POST;
        if is_health_check(method, path) {
            return Ok(());
        }
        let Some(user) = self.login.user() else {
            let of_nodes = if is_order { &["/members"][..] } else { &["/history", "/members", "/metrics", "/status"] };
            let is_for_node = self.node.is_some() && of_nodes.contains(&path);
            return if is_for_node { Ok(()) } else { Err(AccessDenied::NoLogin) };
        };
        // An app may print its secrets.
        let (may, right) = if is_order || path.starts_with("/apps/") {
            (user.may_all_of("admin"), "+@admin")
        } else if path.starts_with("/snapshots") {
            (user.may_all_of("admin") && user.may_with_all(KeyAccess::READ), "+@admin and ~*")
        } else if path == "/changes" {
            (user.may_send("changes|follow"), "+changes")
        } else {
            // A user who may change the cluster may also read its state.
            (user.may_send("info") || self.may_order(), "+info")
        };
        if may { Ok(()) } else { Err(AccessDenied::NoRight(right)) }
    }
}
