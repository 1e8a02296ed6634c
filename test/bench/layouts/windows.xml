<!-- The devices of a Windows guest: modern virtio for the NIC, the SCSI controller and the agent channel, and a USB tablet. -->
<domain type='qemu'>
  <name>vm1</name>
  <uuid>587cf0a9-ba67-4d3b-8873-5ec948f95e9a</uuid>
  <memory unit='MiB'>512</memory>
  <vcpu>1</vcpu>
  <os>
    <type arch='x86_64' machine='pc-q35-7.2'>hvm</type>
  </os>
  <features>
    <acpi/>
  </features>
  <clock offset='localtime'>
    <timer name='hpet' present='no'/>
  </clock>
  <devices>
    <controller type='scsi' index='0' model='virtio-non-transitional'/>
    <controller type='virtio-serial' index='0' model='virtio-non-transitional'/>
    <controller type='usb' index='0' model='qemu-xhci'/>
    <disk type='file' device='disk'>
      <source file='/srv/vm1.img'/>
      <target dev='sda' bus='scsi'/>
    </disk>
    <interface type='bridge'>
      <mac address='52:54:00:6b:00:01'/>
      <source bridge='br0'/>
      <model type='virtio-non-transitional'/>
    </interface>
    <channel type='unix'>
      <target type='virtio' name='org.qemu.guest_agent.0'/>
    </channel>
    <input type='tablet' bus='usb'/>
    <video>
      <model type='vga' vram='16384'/>
    </video>
  </devices>
</domain>
