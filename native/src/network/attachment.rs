//! Connects one device to the host's network, and restores that connection.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::cleanup::Cleanup;
use super::links::{Link, Links};
use super::openvswitch::Binding;
use super::uplink::{self, Reach};
use super::{filter, linux_bridge, macvtap, nftables, openvswitch, rate_limit};
use crate::spec::{Interface, PortSettings};
use crate::sys::interface::{MTU_MAX, Tap};

/// A device with its settings. The data thread and the watch share it.
#[derive(Debug)]
pub(super) struct Attachment {
    pub tap: Tap,
    pub interface: Interface,
    table_owner: Mutex<Option<nftables::Session>>,
    /// Never locked while a tool runs, because a promotion needs it.
    activity: Mutex<Activity>,
}

#[derive(Debug)]
struct Activity {
    is_active: bool,
    binding: Option<Binding>,
}

/// The result of an inspection.
#[derive(Debug)]
pub(super) enum Finding {
    /// The port needs no repair, or only the operator can repair it.
    Reach(Reach),
    /// [`Attachment::reconnect`] restores the port.
    Detached,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn down(reason: String) -> Finding {
    Finding::Reach(Reach::Down(reason))
}

impl Attachment {
    pub(super) fn open(interface: &Interface, cleanup: &mut Cleanup) -> io::Result<Self> {
        let tap = match &interface.port.macvtap {
            Some(macvtap) => macvtap::create(interface, macvtap, cleanup)?,
            None => Tap::create(&interface.tap, interface.bridge.as_deref(), interface.mtu)?,
        };
        if interface.port.openvswitch.is_some() {
            cleanup.add(&openvswitch::removal(&interface.tap))?;
        }
        let attachment = Self {
            tap,
            interface: interface.clone(),
            table_owner: Mutex::new(None),
            activity: Mutex::new(Activity {
                is_active: false,
                binding: Binding::of(interface),
            }),
        };
        if interface.port != PortSettings::default() {
            // A persistent TAP device may be up already.
            attachment.tap.set_up(false)?;
        }
        attachment.install_rules()?;
        attachment.attach()?;
        Ok(attachment)
    }

    fn install_rules(&self) -> io::Result<()> {
        let interface = &self.interface;
        let mut table = nftables::table(interface);
        if let Some(filter) = &interface.port.filter {
            filter::install(interface, filter, &mut table)?;
        }
        // Release 0.2.0 ignored rate limits, so a host that it ran on may lack the tools.
        if let Err(error) = rate_limit::apply(interface, &mut table) {
            tracing::warn!(tap = interface.tap, %error, "failed to apply a rate limit; the interface runs without it");
        }
        *lock(&self.table_owner) = table.into_owner();
        Ok(())
    }

    /// Adds the device to its bridge, and brings it up unless it is a macvtap device in standby.
    fn attach(&self) -> io::Result<()> {
        let settings = &self.interface.port;
        match (&self.interface.bridge, &settings.openvswitch) {
            (Some(bridge), Some(ids)) => openvswitch::attach(&self.interface, bridge, ids)?,
            (Some(bridge), None) => linux_bridge::attach(&self.tap, bridge, settings)?,
            (None, _) => {}
        }
        let mut activity = lock(&self.activity);
        if activity.is_active
            && let Some(binding) = &mut activity.binding
        {
            binding.set(true);
        }
        (self.tap).set_up(activity.is_active || settings.macvtap.is_none())
    }

    /// See [`super::Port::set_active`].
    pub(super) fn set_active(&self, is_active: bool) -> io::Result<()> {
        let mut activity = lock(&self.activity);
        if self.interface.port.macvtap.is_some() {
            self.tap.set_up(is_active)?;
        }
        if let Some(binding) = &mut activity.binding {
            binding.set(is_active);
        }
        activity.is_active = is_active;
        Ok(())
    }

    /// Whether the nftables table has disappeared with its owner.
    pub(super) fn has_lost_rules(&self) -> bool {
        (lock(&self.table_owner).as_mut()).is_some_and(nftables::Session::has_ended)
    }

    /// Whether the rules depend on a process, whose end causes no link event.
    pub(super) fn may_lose_rules(&self) -> bool {
        lock(&self.table_owner).is_some()
    }

    /// Installs the filter and the rate limits again. If that fails, the device goes down, so that no frame passes unfiltered.
    pub(super) fn restore_rules(&self) -> io::Result<()> {
        (self.install_rules()).or_else(|error| self.tap.set_up(false).and(Err(error)))
    }

    /// Compares the port with its settings, and follows it to the uplinks. Changes nothing.
    ///
    /// # Errors
    /// If Open vSwitch does not answer. Its datapath may still work.
    pub(super) fn inspect(&self, links: &Links) -> io::Result<Finding> {
        let (name, settings) = (&self.interface.tap, &self.interface.port);
        let Some(device) = links.find(name) else {
            return Ok(down(format!(
                "{name} has been deleted; restart the instance"
            )));
        };
        if settings.macvtap.is_some() {
            if lock(&self.activity).is_active && !device.is_up {
                return Ok(Finding::Detached);
            }
            let lower = links.at(device.lower);
            return Ok(Finding::Reach(
                lower.map_or(Reach::Up, |lower| uplink::of_device(links, lower)),
            ));
        }
        let Some(bridge) = &self.interface.bridge else {
            return Ok(Finding::Reach(Reach::Isolated(format!(
                "{name} has no bridge"
            ))));
        };
        let missing = || down(format!("the bridge {bridge} does not exist"));
        if settings.openvswitch.is_some() {
            let Some(members) = openvswitch::members(&self.interface, bridge)? else {
                return Ok(missing());
            };
            let is_attached = members.has_port && device.is_up;
            return Ok(if is_attached {
                Finding::Reach(members.reach(links, bridge))
            } else {
                Finding::Detached
            });
        }
        Ok((links.find(bridge)).map_or_else(missing, |bridge| {
            self.inspect_bridge_port(links, device, bridge)
        }))
    }

    fn inspect_bridge_port(&self, links: &Links, device: &Link, bridge: &Link) -> Finding {
        let (name, settings) = (&device.name, &self.interface.port);
        if let Err(error) = linux_bridge::require_filtering(bridge, settings) {
            return down(error.to_string());
        }
        match links.at(device.master) {
            // The operator has moved the port, perhaps to replace the bridge.
            Some(other) if other.index != bridge.index => down(format!(
                "{name} is a port of {} instead of {}; run: ip link set {name} nomaster",
                other.name, bridge.name
            )),
            Some(_) if linux_bridge::has_settings(links, device, settings) => {
                Finding::Reach(uplink::of_bridge_port(links, device, bridge))
            }
            _ => Finding::Detached,
        }
    }

    /// Restores the MTU. An inherited one never falls, because a new bridge has the default MTU until its uplink has joined.
    pub(super) fn restore_mtu(&self, links: &Links) -> io::Result<()> {
        let bridge = self
            .interface
            .bridge
            .as_ref()
            .and_then(|name| links.find(name));
        let (Some(device), Some(bridge)) = (links.find(self.tap.name()), bridge) else {
            return Ok(());
        };
        let wanted = (self.interface.mtu).map_or(device.mtu.max(bridge.mtu), u32::from);
        // Open vSwitch sets the MTU of its ports.
        if self.interface.port.openvswitch.is_some() || wanted.min(MTU_MAX) == device.mtu {
            return Ok(());
        }
        self.tap.set_mtu(wanted)
    }

    /// Attaches the device again. As at the start, it is down until its settings are in place.
    pub(super) fn reconnect(&self) -> io::Result<()> {
        self.tap.set_up(false)?;
        if self.interface.bridge.is_some() && self.interface.port.openvswitch.is_none() {
            linux_bridge::detach(self.tap.name())?;
        }
        self.attach()
    }
}
