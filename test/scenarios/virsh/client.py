#!/usr/bin/python3
"""Uses python3-libvirt. usage: client.py describe|watch|console|flood ARGUMENT..."""
import json
import os
import pty
import select
import socket
import struct
import subprocess
import sys
import time

import libvirt


def describe(uri):
    """Prints what Ansible's virt module reads, and the error code of a change on a read-only connection."""
    connection = libvirt.openReadOnly(uri)
    found = {}
    for domain in connection.listAllDomains():
        state, _, memory_kib, vcpus, _ = domain.info()
        try:
            domain.destroy()
            refusal = None
        except libvirt.libvirtError as error:
            refusal = error.get_error_code()
        found[domain.name()] = [state, memory_kib, vcpus, domain.autostart(), refusal]
    print(json.dumps(found))


def watch(uri):
    """Prints one line for each event."""
    libvirt.virEventRegisterDefaultImpl()
    connection = libvirt.open(uri)
    connection.setKeepAlive(2, 10)

    def lifecycle(_connection, domain, event, detail, _opaque):
        print(domain.name(), "lifecycle", event, detail, flush=True)

    def metadata(_connection, domain, kind, _namespace, _opaque):
        if kind == libvirt.VIR_DOMAIN_METADATA_TITLE:
            print(domain.name(), "title", domain.metadata(kind, None), flush=True)

    connection.domainEventRegisterAny(None, libvirt.VIR_DOMAIN_EVENT_ID_LIFECYCLE, lifecycle, None)
    connection.domainEventRegisterAny(None, libvirt.VIR_DOMAIN_EVENT_ID_METADATA_CHANGE, metadata, None)
    print("watching", flush=True)
    while True:
        libvirt.virEventRunDefaultImpl()


def console(uri, name):
    """Runs `virsh console` on a terminal, types a command for the guest's shell, and leaves with Ctrl-]."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.execvp("virsh", ["virsh", "-c", uri, "console", name])
    screen = b""
    # virsh discards input until it has opened the stream.
    while b"console-42" not in screen:
        os.write(terminal, b"echo console-$((6*7))\r")
        while select.select([terminal], [], [], 1)[0]:
            screen += os.read(terminal, 4096)
    os.write(terminal, b"\x1d")
    print(screen.decode(errors="replace"))
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))


def flood(server, clients):
    """Connects clients that request the statistics of all domains 2000 times, and never read a reply."""

    def call(procedure, body):
        return struct.pack(">7I", 28 + len(body), 0x20008086, 1, procedure, 0, 0, 0) + body

    connections = []
    for _ in range(int(clients)):
        ours, theirs = socket.socketpair()
        subprocess.Popen([server], stdin=theirs, stdout=theirs)
        ours.sendall(call(1, bytes(8)) + call(344, bytes(12)) * 2000)
        connections.append(ours)
    for ours in connections:
        select.select([ours], [], [])
    print(os.getpid(), "flooding", flush=True)
    time.sleep(600)


{"describe": describe, "watch": watch, "console": console, "flood": flood}[sys.argv[1]](*sys.argv[2:])
