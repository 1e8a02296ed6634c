#!/bin/bash
# Starts the SSH daemon of a test host. /srv/id_ed25519 must hold its key.
set -eu
mkdir -p /run/sshd
/usr/sbin/sshd -f /dev/null -h /srv/id_ed25519 -o PasswordAuthentication=no -o 'Subsystem sftp internal-sftp'
