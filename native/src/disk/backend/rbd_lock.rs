//! Breaks the exclusive lock that a failed host has left on a Ceph image.
//!
//! librbd would break the lock itself, but only when Ceph has missed the holder for 30 s. Both ways blocklist the holder.
//! If the Ceph user may not do that, the lock never goes away, and librbd fails every write.

use std::io;
use std::process::{Command, Output, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::io::Errno;
use serde::Deserialize;

use crate::limits::RBD_REQUEST_TIMEOUT;
use crate::spec::{RbdSource, Server};

/// The prefix by which librbd's locks differ from those of `rbd lock add`.
const MANAGED: &str = "auto ";

/// An entry of `rbd lock list`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Held {
    id: String,
    locker: String,
    address: String,
}

/// The lock of a failed host, from its discovery until it is broken.
#[derive(Debug, Default)]
pub(super) struct StaleLock(Mutex<Option<Held>>);

impl StaleLock {
    /// The caller must have closed the image, and the cluster must have stopped or fenced every other writer.
    pub fn find_and_break(&self, source: &RbdSource, store: &str) {
        let found = managed_lock(source).unwrap_or_else(|error| {
            tracing::warn!(
                store,
                %error,
                "failed to check the exclusive lock; writes may wait 30 s. Install ceph-common"
            );
            None
        });
        *self.held() = found.filter(|held| remove(source, store, held).is_err());
    }

    pub fn is_held(&self) -> bool {
        self.held().is_some()
    }

    /// Tries again to break the lock. Never breaks the lock of a later holder, which may be this host.
    pub fn retry(&self, source: &RbdSource, store: &str) -> io::Result<()> {
        let Some(held) = self.held().clone() else {
            return Ok(());
        };
        if managed_lock(source)?.as_ref() == Some(&held) {
            remove(source, store, &held)?;
        }
        *self.held() = None;
        Ok(())
    }

    fn held(&self) -> MutexGuard<'_, Option<Held>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Fails with [`io::ErrorKind::PermissionDenied`] if the user may not blocklist the holder.
fn remove(source: &RbdSource, store: &str, held: &Held) -> io::Result<()> {
    let output = output(source, &["lock", "remove", &held.id, &held.locker])?;
    if output.status.code() == Some(Errno::ACCESS.raw_os_error()) {
        let user = source.auth.as_ref().map_or("admin", |auth| &auth.user);
        let remedy = format!("give the Ceph user client.{user} the capability mon 'profile rbd'");
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, remedy));
    }
    stdout_of(output)?;
    tracing::info!(store, holder = held.address, "broke the exclusive lock");
    Ok(())
}

fn managed_lock(source: &RbdSource) -> io::Result<Option<Held>> {
    let list = run(source, &["lock", "list", "--format=json"])?;
    let locks: Vec<Held> = serde_json::from_slice(&list)?;
    Ok(locks.into_iter().find(|held| held.id.starts_with(MANAGED)))
}

/// Whether the image has the feature `journaling`, with which only the holder of the lock sees all writes.
pub(super) fn has_journaling(source: &RbdSource) -> io::Result<bool> {
    #[derive(Deserialize)]
    struct Info {
        features: Vec<String>,
    }
    let info: Info = serde_json::from_slice(&run(source, &["info", "--format=json"])?)?;
    Ok(info.features.iter().any(|feature| feature == "journaling"))
}

fn run(source: &RbdSource, arguments: &[&str]) -> io::Result<Vec<u8>> {
    stdout_of(output(source, arguments)?)
}

fn output(source: &RbdSource, arguments: &[&str]) -> io::Result<Output> {
    Command::new("rbd")
        .args(arguments)
        .args(options(source))
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .stdin(Stdio::null())
        .output()
        .map_err(|error| io::Error::other(format!("cannot run rbd: {error}")))
}

fn stdout_of(output: Output) -> io::Result<Vec<u8>> {
    if output.status.success() {
        return Ok(output.stdout);
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let last = errors.lines().next_back().map(str::to_owned);
    Err(io::Error::other(
        last.unwrap_or_else(|| format!("rbd: {}", output.status)),
    ))
}

/// The options that select the image. They name the file of the key, because every user can read them.
fn options(source: &RbdSource) -> Vec<String> {
    let monitors: Vec<_> = source.monitors.iter().map(monitor).collect();
    let timeout = Some(RBD_REQUEST_TIMEOUT.as_secs().to_string());
    let (auth, config) = (source.auth.as_ref(), source.config.as_ref());
    let values = [
        ("pool", Some(source.pool.clone())),
        ("namespace", source.namespace.clone()),
        ("image", Some(source.image.clone())),
        ("conf", config.map(|path| path.display().to_string())),
        (
            "mon-host",
            (!monitors.is_empty()).then(|| monitors.join(",")),
        ),
        ("id", auth.map(|auth| auth.user.clone())),
        (
            "keyfile",
            auth.map(|auth| auth.secret.display().to_string()),
        ),
        ("client-mount-timeout", timeout.clone()),
        ("rados-mon-op-timeout", timeout.clone()),
        ("rados-osd-op-timeout", timeout),
    ];
    let given = values.into_iter();
    given
        .filter_map(|(name, value)| Some(format!("--{name}={}", value?)))
        .collect()
}

/// Ceph tries its default ports for an address without one.
fn monitor(server: &Server) -> String {
    let address = server.to_string();
    (address.strip_suffix(":0").unwrap_or(&address)).to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn options_name_the_image_the_monitors_and_the_key_file() {
        let source = json!({
            "monitors": [{"host": "fd00::1", "port": 0}, {"host": "mon2", "port": 3300}],
            "pool": "-vms",
            "image": "web 1",
            "auth": {"user": "kemari", "secret": "/etc/kemari/secrets/ceph"},
        });
        let source: RbdSource = serde_json::from_value(source).expect("a source");
        let expected = [
            "--pool=-vms",
            "--image=web 1",
            "--mon-host=[fd00::1],mon2:3300",
            "--id=kemari",
            "--keyfile=/etc/kemari/secrets/ceph",
        ];
        assert_eq!(options(&source)[..expected.len()], expected);
    }
}
