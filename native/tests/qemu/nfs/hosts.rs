//! The kernel's NFS server and two of its clients, in the host VM.
//!
//! ```text
//!  client n1, 10.77.4.1 ── nfs1 ──┐
//!                                 san ── nfs3 ── server, 10.77.4.3
//!  client n2, 10.77.4.2 ── nfs2 ──┘
//! ```
//!
//! Each host has its own network, host name, rpcbind and statd. A mount keeps the network and the host name of the process
//! that made it. The engines can therefore stay in the lab's namespaces, and the server still sees two clients.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use kemari_engine::sys::process::spawn_bound;
use tempfile::TempDir;

use crate::common::shell::on_host;
use crate::common::{Lab, eventually, ip};

const SERVER: u8 = 3;
/// The thread count of Debian's `nfs-server.service`.
const START_NFSD: &str = "rpc.nfsd 16";

/// The namespaces of one host. Its daemons end with it.
struct Host(Child);

impl Host {
    fn start(number: u8) -> Self {
        let mut command = Command::new("unshare");
        command.args(["--net", "--uts", "--mount", "--pid", "--kill-child"]);
        command.args(["sh", "-c", "echo; exec sleep infinity"]);
        command.stdout(Stdio::piped());
        let mut host = Self(spawn_bound(command, &[]).expect("unshare"));
        let output = host.0.stdout.as_mut().expect("a pipe");
        (output.read_exact(&mut [0])).expect("the host has its namespaces");
        let pid = host.0.id();
        ip(&format!(
            "link add nfs{number} up master san type veth peer name eth0 netns {pid}"
        ));
        host.run(&format!(
            "hostname n{number}
            ip link set lo up
            ip addr add 10.77.4.{number}/24 dev eth0
            ip link set eth0 up
            mount -t tmpfs run /run
            mount -t tmpfs state /var/lib/nfs
            mkdir /run/rpcbind /var/lib/nfs/sm /var/lib/nfs/sm.bak
            rpcbind
            rpc.statd --no-notify"
        ));
        host
    }

    fn run(&self, script: &str) -> String {
        let pid = self.0.id();
        on_host(&format!(
            "nsenter --target {pid} --net --uts --mount --pid=/proc/{pid}/ns/pid_for_children sh -exc '{script}'"
        ))
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// An export with the server's default settings. The two nodes mount it at different paths.
pub struct Nfs {
    mounts: [PathBuf; 2],
    _clients: [Host; 2],
    server: Host,
    export: TempDir,
}

impl Nfs {
    pub fn start(lab: &Lab, version: &str) -> Self {
        on_host("modprobe --all nfsd nfsv3 nfsv4; ip link add san up type bridge");
        // The server cannot export a tmpfs without further options.
        let export = tempfile::tempdir_in("/var/tmp").expect("a folder");
        let path = export.path().display();
        let server = Host::start(SERVER);
        // sm-notify ends the grace period of lockd, because no client has locks to reclaim.
        server.run(&format!(
            "chown nobody {path}
            mkdir /run/rpc_pipefs
            mount -t rpc_pipefs pipes /run/rpc_pipefs
            mount -t nfsd nfsd /proc/fs/nfsd
            touch /var/lib/nfs/etab
            exportfs -o rw 10.77.4.0/24:{path}
            nfsdcld
            rpc.mountd
            {START_NFSD}
            sm-notify -f"
        ));
        let mounts = ["mnt", "srv/images"].map(|name| lab.folder().join(name));
        let clients = [1, 2].map(Host::start);
        for (client, mount) in clients.iter().zip(&mounts) {
            let (pid, mount) = (client.0.id(), mount.display());
            on_host(&format!(
                "mkdir -p {mount}
                nsenter --target {pid} --net --uts mount -t nfs -o vers={version} 10.77.4.{SERVER}:{path} {mount}"
            ));
        }
        Self {
            mounts,
            _clients: clients,
            server,
            export,
        }
    }

    /// The exported folder, on the server's own file system.
    pub fn export(&self) -> &Path {
        self.export.path()
    }

    /// Where node 1 or 2 has mounted the export.
    pub fn mount(&self, node: u8) -> &Path {
        &self.mounts[usize::from(node - 1)]
    }

    /// Counts the delegations that the clients hold.
    pub fn delegations(&self) -> usize {
        let states = "find /proc/fs/nfsd/clients -name states -exec cat {} +";
        self.server.run(states).matches("type: deleg").count()
    }

    /// Counts the clients of version 4. The server drops a dead client once its lease has expired and its state blocks another.
    pub fn clients(&self) -> usize {
        self.server.run("ls /proc/fs/nfsd/clients").lines().count()
    }

    /// The node's client can no longer answer a recall, return a delegation, close a file or reset a connection.
    pub fn silence(node: u8) {
        ip(&format!("link set nfs{node} nomaster"));
    }

    /// The server answers no request while `meanwhile` runs, but keeps all its state.
    pub fn stall_server(meanwhile: impl FnOnce()) {
        Self::silence(SERVER);
        meanwhile();
        Self::reconnect();
    }

    /// Undoes [`Self::silence`] for all hosts.
    pub fn reconnect() {
        on_host("for host in 1 2 3; do ip link set nfs$host master san; done");
    }

    /// The server forgets all opens, locks and delegations. It starts again after `meanwhile`, in its grace period.
    pub fn restart_server(&self, meanwhile: impl FnOnce()) {
        self.server.run("rpc.nfsd 0");
        meanwhile();
        self.server.run(START_NFSD);
    }

    /// Waits until the server grants new locks again.
    pub fn wait_grace_end(&self) {
        on_host(&format!("flock {}/lock true", self.mount(1).display()));
    }
}

impl Drop for Nfs {
    /// The clients need the server for the unmount. A remaining mount would keep the host VM from powering off.
    fn drop(&mut self) {
        for mount in &self.mounts {
            let mut unmount = Command::new("umount");
            unmount.arg("--internal-only").arg(mount);
            eventually("the export is unmounted", || {
                unmount
                    .output()
                    .expect("umount")
                    .status
                    .success()
                    .then_some(())
            });
        }
        self.server.run("rpc.nfsd 0; exportfs -f");
    }
}
