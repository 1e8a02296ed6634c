<!-- A VM that boots from a disk. Both nodes access the same storage at the same paths: a raw image on a shared mount, and a LUN. -->
<domain type='kvm'>
  <name>vm2</name>
  <uuid>0a4d9c3e-5b1f-4e7a-9c62-3d8e7f10b2a4</uuid>
  <metadata>
    <kemari:hardware xmlns:kemari='urn:kemari:domain' version='2'/>
  </metadata>
  <memory unit='MiB'>2048</memory>
  <vcpu placement='static'>2</vcpu>
  <os>
    <type arch='x86_64' machine='pc-q35-7.2'>hvm</type>
    <boot dev='hd'/>
  </os>
  <features>
    <acpi/>
  </features>
  <cpu mode='custom' match='exact'>
    <model fallback='forbid'>qemu64</model>
  </cpu>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw'/>
      <source file='/srv/kemari/vm2.img'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw'/>
      <source dev='/dev/disk/by-id/wwn-0x6001405a1b2c3d4e'/>
      <target dev='vdb' bus='virtio'/>
      <serial>database</serial>
    </disk>
    <interface type='bridge'>
      <mac address='52:54:00:6b:00:02'/>
      <source bridge='br0'/>
      <model type='virtio'/>
    </interface>
    <console type='pty'/>
    <memballoon model='none'/>
  </devices>
</domain>
