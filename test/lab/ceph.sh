#!/bin/bash
# Starts a Ceph cluster with one monitor and one in-memory OSD, and creates IMAGE of SIZE in the pool "rbd". Writes
# ceph.conf and the key of client.kemari to FOLDER, which must be on shared storage.
# usage: ceph.sh FOLDER ADDRESS IMAGE SIZE
set -euo pipefail
folder=$1 address=$2 image=$3 size=$4
mkdir -p "$folder" /var/lib/ceph/{mon,osd}/test
export CEPH_CONF=$folder/ceph.conf
fsid=$(uuidgen)
monitor="[v2:$address:3300,v1:$address:6789]"
cat >"$CEPH_CONF" <<-END
	[global]
	fsid = $fsid
	mon host = $monitor
	public addr = $address
	keyring = $folder/keyring
	log file = /var/log/ceph-\$name.log
	run dir = /run
	mon data = /var/lib/ceph/mon/test
	osd data = /var/lib/ceph/osd/test
	osd objectstore = memstore
	osd pool default size = 1
	mon allow pool size one = true
	osd crush chooseleaf type = 0
	# A dead client's lock outlasts every test, instead of 30 s.
	osd client watch timeout = 3600
END
ceph-authtool --create-keyring "$folder/keyring" --gen-key --name mon. --cap mon 'allow *'
ceph-authtool "$folder/keyring" --gen-key --name client.admin --cap mon 'allow *' --cap osd 'allow *'
monmaptool --create --addv a "$monitor" --fsid "$fsid" /run/monmap
ceph-mon --mkfs --id a --monmap /run/monmap --keyring "$folder/keyring"
ceph-mon --id a
uuid=$(uuidgen)
ceph osd new "$uuid"
ceph auth get-or-create osd.0 mon 'allow profile osd' osd 'allow *' >>"$folder/keyring"
ceph-osd --id 0 --mkfs --osd-uuid "$uuid"
ceph-osd --id 0
ceph osd pool create rbd 8
rbd pool init rbd
# Omit exclusive-lock: this image is for qemu-nbd, behind which Kemari cannot break a lock.
rbd create "$image" --size "$size" --image-feature layering
ceph auth get-or-create client.kemari mon 'profile rbd' osd 'profile rbd pool=rbd' >>"$folder/keyring"
