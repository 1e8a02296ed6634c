//! Starts QEMU's VNC listener.

use serde_json::{Value, json};

use crate::guest::qemu::monitor::Monitor;
use crate::guest::qemu::qmp::QmpError;
use crate::limits::VNC_PORTS;
use crate::spec::{Password, Vnc};
use crate::support::report;

/// Starts the listener and logs the result.
pub(crate) fn start(monitor: &mut Monitor, vnc: Vnc, password: Option<&Password>) {
    match listen(monitor, vnc, password) {
        Ok(place) => tracing::info!(%place, "VNC server is listening"),
        Err(error) => {
            let error = report::chain(&error);
            tracing::warn!(address = %vnc.address, port = vnc.port, error, "failed to start the VNC server; check whether the port is in use");
        }
    }
}

/// Makes QEMU's VNC server listen at `vnc`. Returns the bound address and port.
///
/// # Errors
/// Fails if QEMU cannot bind the address.
fn listen(
    monitor: &mut Monitor,
    vnc: Vnc,
    password: Option<&Password>,
) -> Result<String, QmpError> {
    // The password is not part of the device state, so each QEMU needs it. Until then, QEMU rejects every client.
    if let Some(password) = password.filter(|_| vnc.has_password) {
        let arguments = json!({"protocol": "vnc", "password": password.reveal()});
        monitor.execute("set_password", &arguments)?;
        if let Some(time) = vnc.password_expires_s {
            let arguments = json!({"protocol": "vnc", "time": time.to_string()});
            monitor.execute("expire_password", &arguments)?;
        }
    }
    let (least, most) = (*VNC_PORTS.start(), *VNC_PORTS.end());
    let port = vnc.port.unwrap_or(least);
    let mut address = json!({
        "type": "inet", "host": vnc.address.to_string(), "port": port.to_string(),
        "ipv4": vnc.address.is_ipv4(), "ipv6": vnc.address.is_ipv6(),
    });
    if vnc.port.is_none() {
        address["to"] = json!(most);
    }
    let arguments = json!({"type": "vnc", "addresses": [address]});
    monitor.execute("display-update", &arguments)?;
    let servers = monitor.execute("query-vnc-servers", &Value::Null)?;
    Ok(listen_address(&servers).unwrap_or_else(|| format!("{}, port {port}", vnc.address)))
}

/// Returns the first server's address from the reply to `query-vnc-servers`.
fn listen_address(servers: &Value) -> Option<String> {
    let server = &servers[0]["server"][0];
    let (host, port) = (server["host"].as_str()?, server["service"].as_str()?);
    Some(format!("{host}, port {port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listen_address_is_parsed_from_the_reply() {
        let answer = json!([{"auth": "none", "clients": [], "id": "default", "server": [
            {"auth": "none", "family": "ipv4", "service": "5917", "host": "127.0.0.1", "websocket": false}]}]);
        assert_eq!(
            listen_address(&answer).as_deref(),
            Some("127.0.0.1, port 5917")
        );
        for invalid in [json!([]), json!([{"server": []}]), Value::Null] {
            assert_eq!(listen_address(&invalid), None);
        }
    }
}
