# Packages the files that packaging/build/package.sh has staged. That script defines the macros.

# The files are already stripped and compressed. Stripping the single executable again would break it.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w3.zstdio
# The preload library is private.
%global __provides_exclude_from ^/usr/lib/kemari/

Name:           kemari
Version:        %{kemari_version}
Release:        1
Summary:        Fault tolerance for QEMU guests under Pacemaker
License:        Apache-2.0
Group:          System Environment/Daemons
Packager:       %{maintainer}
Requires:       corosync
Requires:       findutils
Requires:       iproute
Requires:       pacemaker >= 2.1.3
Requires:       pacemaker-cli
Requires:       qemu-img
# The first names are those of RHEL, and the second those of SUSE.
Requires:       (qemu-kvm-core or qemu-x86)
Requires:       (seabios-bin or qemu-seabios)
Requires:       (seavgabios-bin or qemu-vgabios)
Requires:       util-linux
%if %{needs_node}
Requires:       /usr/bin/node
%endif
Recommends:     iproute-tc
Recommends:     iputils
Recommends:     logrotate
Recommends:     nftables
Recommends:     (pcs or crmsh)
Suggests:       ceph-common
Suggests:       edk2-ovmf
Suggests:       libvirt-client
Suggests:       qemu-kvm-block-rbd
Suggests:       swtpm >= 0.7

%description
Kemari replicates a running virtual machine to a second host. If the first
host fails, the guest continues on the second host with its memory and its
TCP connections intact.

This package contains the resource agent ocf:kemari:vm, the replication
engine, the kemari command and the witness service.

%install
mkdir -p %{buildroot}
cp -a %{staged}/. %{buildroot}
install -d -m 0750 %{buildroot}/var/log/kemari

# The drop-in for pacemaker.service must take effect while Pacemaker keeps running.
%post
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
fi

%postun
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
fi

%files
%license /usr/share/licenses/kemari
%doc /usr/share/doc/kemari
%doc /usr/share/man/man?/*
%config(noreplace) /etc/logrotate.d/kemari
/usr/lib/kemari
/usr/lib/ocf/resource.d/kemari
/usr/lib/systemd/system/kemari-witness.service
/usr/lib/systemd/system/pacemaker.service.d
/usr/sbin/kemari
/usr/share/bash-completion/completions/kemari
/usr/share/kemari
%dir /var/log/kemari

%changelog
* %{release_date} %{maintainer} - %{kemari_version}-1
- Release %{kemari_version}.
