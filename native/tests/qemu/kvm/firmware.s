# Real-mode firmware for an i440fx machine. firmware.rs defines the addresses and the commands in braces.
.pushsection .rodata.kemari_test_firmware, "a"
.globl KEMARI_TEST_FIRMWARE
KEMARI_TEST_FIRMWARE:
.code16

.macro port_byte port, value
    mov $\port, %dx
    mov $\value, %al
    out %al, %dx
.endm

.macro port_long port, value
    mov $\port, %dx
    mov $\value, %eax
    out %eax, %dx
.endm

.macro pci_config slot, function, register, value
    port_long 0xcf8, (0x80000000+(\slot<<11)+(\function<<8)+\register)
    port_long 0xcfc, \value
.endm

# Starts a legacy virtio device with one queue.
.macro start_virtio slot
    pci_config \slot, 0, 0x10, (0xc000+(\slot<<8))  # I/O BAR
    pci_config \slot, 0, 0x04, 5                    # I/O and bus master
    port_long (0xc008+(\slot<<8)), (\slot<<4)       # page of queue 0
    port_byte (0xc012+(\slot<<8)), 7                # DRIVER_OK
.endm

    cli
    xor %ax, %ax
    mov %ax, %ds
    mov %ax, %ss
    mov $0x7000, %sp
    lgdtl %cs:(.Lgdt - KEMARI_TEST_FIRMWARE)
    mov %cr0, %eax                  # enter protected mode briefly, to reach the local APIC
    inc %ax
    mov %eax, %cr0
    mov $8, %bx
    mov %bx, %fs
    mov $0xfee00000, %ebx
    movl $0x1ff, %fs:0xf0(%ebx)     # enable it
    movl $0x700, %fs:0x350(%ebx)    # LINT0 delivers the PIC's interrupts
    dec %ax
    mov %eax, %cr0
    xor %edx, %edx
    mov $0x4b564d01, %ecx           # MSR_KVM_SYSTEM_TIME_NEW
    mov $({PVCLOCK} + 1), %eax
    wrmsr
    movw $(.Ltick - KEMARI_TEST_FIRMWARE), 0x20
    movw $0xf000, 0x22
    movl $(0xf0000000 + .Ldebug - KEMARI_TEST_FIRMWARE), 4
    movl $(0xf0000000 + .Lapic - KEMARI_TEST_FIRMWARE), {VECTOR}*4
    port_byte 0x21, 0xff            # drop a tick from before the boot: KVM reacts only when the PIC's output rises
    port_byte 0x20, 0x11            # PIC: IRQ 0 only, at vector 8
    port_byte 0x21, 0x08
    port_byte 0x21, 0x04
    port_byte 0x21, 0x01
    port_byte 0x21, 0xfe
    port_byte 0x43, 0x34            # PIT: the BIOS period of 55 ms
    port_byte 0x40, 0
    port_byte 0x40, 0
    incl {STARTS}
    sti

.Lidle:
    hlt
    mov {COMMAND}, %bl
    test %bl, %bl
    jz .Lidle
    cmp ${SELECT}, %bl
    jne 1f
    port_byte 0x70, {RTC_INDEX}
1:  cmp ${START_VIRTIO}, %bl
    jne 1f
    port_byte 0x70, 0
    start_virtio 2
    start_virtio 3
1:  mov {ADDRESS}, %ecx
    mov {VALUE}, %eax
    mov {VALUE}+4, %edx
    cmp ${READ_MSR}, %bl
    jne 1f
    rdmsr
1:  cmp ${WRITE_MSR}, %bl
    jne 1f
    wrmsr
1:  cmp ${READ}, %bl
    jne 1f
    mov %fs:(%ecx), %eax
1:  cmp ${WRITE}, %bl
    jne 1f
    mov %eax, %fs:(%ecx)
1:  mov %eax, {VALUE}
    mov %edx, {VALUE}+4
    movb $0, {COMMAND}
    cmp ${SINGLE_STEP}, %bl
    je .Lsingle_step
    cmp ${WRITE_IN_SHADOW}, %bl
    je .Lwrite_in_shadow
    cmp ${FAIL_EMULATION}, %bl
    jne 1f
    fstps %cs:0
1:  cmp ${SUSPEND}, %bl
    jne .Lidle
    cli
    pci_config 1, 3, 0x40, 0xb001   # PIIX4 power management ports
    pci_config 1, 3, 0x80, 1
    mov $0xb004, %dx
    mov $0x2400, %ax                # enter S3; a wake-up starts at the reset vector
    out %ax, %dx
1:  hlt
    jmp 1b

.Lsingle_step:
    pushw $0x100                    # only the trap flag
    popfw
1:  out %al, $0x80
    jmp 1b

.Ldebug:
    mov %dr6, %eax
    cmp $0xffff4ff0, %eax           # only the single-step bit
    je 1f
    mov %eax, {ERROR}
1:  mov $0xffff0ff0, %eax
    mov %eax, %dr6
    incl {INTERRUPTS}
    iret

# The first write to a page takes long, so most pauses find the vCPU there.
.Lwrite_in_shadow:
    cli
    mov $0xfee00000, %ebx
    movl $(0x44000 + {VECTOR}), %fs:0x300(%ebx) # an IPI to this vCPU
    add $0x1000, %esi
    and $0x1fff000, %esi
    movb $1, {IN_SHADOW}
    sti
.Lin_shadow:
    movb $1, %fs:0x1000000(%esi)
1:  cmpb $0, {IN_SHADOW}
    jne 1b
    jmp .Lwrite_in_shadow

.Lapic:
    movb $0, {IN_SHADOW}
    push %ebx
    mov %sp, %bx
    cmpw $(.Lin_shadow - KEMARI_TEST_FIRMWARE), 4(%bx)
    jne 1f
    movb $1, {ERROR}
1:  mov $0xfee00000, %ebx
    movl $0, %fs:0xb0(%ebx)         # end of interrupt
    pop %ebx
    incl {INTERRUPTS}
    iret

.Ltick:
    push %ax
    incl {TICKS}
    mov $0x20, %al
    out %al, $0x20
    pop %ax
    iret

# The unused first descriptor holds the operand of lgdt. The second is a flat data segment.
.Lgdt:
    .word 15
    .long 0xf0000 + (.Lgdt - KEMARI_TEST_FIRMWARE)
    .word 0
    .quad 0x00cf93000000ffff

.org KEMARI_TEST_FIRMWARE + 0xfff0
    ljmp $0xf000, $0
.org KEMARI_TEST_FIRMWARE + 0x10000
.code64
.popsection
# The compiler may assemble other files in the same unit.
.purgem port_byte
.purgem port_long
.purgem pci_config
.purgem start_virtio
