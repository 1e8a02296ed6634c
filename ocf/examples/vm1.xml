<!-- A diskless VM in libvirt's domain XML format, without host-specific devices. -->
<domain type='kvm'>
  <name>vm1</name>
  <uuid>6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f</uuid>
  <memory unit='MiB'>256</memory>
  <vcpu placement='static'>1</vcpu>
  <os>
    <type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type>
    <kernel>/var/lib/kemari/images/vmlinuz</kernel>
    <initrd>/var/lib/kemari/images/initrd.gz</initrd>
    <cmdline>console=ttyS0 quiet</cmdline>
  </os>
  <features>
    <acpi/>
  </features>
  <cpu mode='custom' match='exact'>
    <model fallback='forbid'>qemu64</model>
    <feature policy='disable' name='svm'/>
    <feature policy='disable' name='vmx'/>
  </cpu>
  <devices>
    <interface type='bridge'>
      <mac address='52:54:00:6b:00:01'/>
      <source bridge='br0'/>
      <model type='virtio'/>
    </interface>
    <console type='pty'/>
    <memballoon model='none'/>
  </devices>
</domain>
