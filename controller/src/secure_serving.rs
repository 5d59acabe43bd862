//! Access to metrics over the network: the API server authenticates and authorizes each client.

use ferrolb_daemon::tls::TlsArgs;
use ferrolb_daemon::{Access, SecureServing, SecureServingArgs, SecureServingError};
use ferrolb_source::permission::{Permission, Permissions};
use kube::Client;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Sets up secure serving of metrics: the API server decides (TokenReview, SubjectAccessReview) whether a client's token may get
/// a path. Certificate files are watched on `tasks` until `shutdown`.
///
/// # Errors
/// A flag is invalid, or no certificate can be created. Nothing was started then.
pub fn secure_serving(
    args: &SecureServingArgs,
    tls: &TlsArgs,
    client: Client,
    tasks: &TaskTracker,
    shutdown: &CancellationToken,
) -> Result<SecureServing, SecureServingError> {
    let permissions = Permissions::new(client);
    let ask = move |token, path| {
        let asked = permissions.clone().may_get(token, path);
        async move { asked.await.map(access) }
    };
    ferrolb_daemon::secure_serving(args, tls, ask, tasks, shutdown)
}

fn access(permission: Permission) -> Access {
    match permission {
        Permission::Granted => Access::Granted,
        Permission::Unauthenticated => Access::Unauthenticated,
        Permission::Forbidden => Access::Forbidden,
    }
}
