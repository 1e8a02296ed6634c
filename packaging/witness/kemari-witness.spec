# Packages the files that packaging/build/package.sh has staged. That script defines the macros.

# The files are already stripped and compressed. Stripping the single executable again would break it.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w3.zstdio

Name:           kemari-witness
Version:        %{kemari_version}
Release:        1
Summary:        Witness for virtual machines that Kemari protects
License:        Apache-2.0
Group:          System Environment/Daemons
Packager:       %{maintainer}
# The package kemari has the same files. rpm shares them only if they are identical.
Conflicts:      kemari < %{kemari_version}
Conflicts:      kemari > %{kemari_version}
%if %{needs_node}
Requires:       /usr/bin/node
%endif

%description
Kemari replicates a running virtual machine to a second host. A witness on a
third machine lets the surviving host continue before fencing has finished.

This package contains the kemari command and kemari-witness.service, for a
machine without QEMU and Pacemaker. The package kemari includes both.

%install
mkdir -p %{buildroot}
cp -a %{staged}/. %{buildroot}

%files
%license /usr/share/licenses/kemari-witness
%doc /usr/share/doc/kemari-witness
%doc /usr/share/man/man?/*
/usr/lib/kemari
/usr/lib/systemd/system/kemari-witness.service
/usr/sbin/kemari

%changelog
* %{release_date} %{maintainer} - %{kemari_version}-1
- Release %{kemari_version}.
