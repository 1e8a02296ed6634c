# Real-mode firmware for an i440fx machine with two vCPUs. writer.rs describes it, and defines the values in braces.
.pushsection .rodata.kemari_writer_firmware, "a"
.globl KEMARI_WRITER_FIRMWARE
KEMARI_WRITER_FIRMWARE:
.code16

.set .LCOPY, 0x38000                # the code runs here, and an SMI enters at its start
.set .LSTEPS, 0x500
.set .LIS_REMAPPING, 0x504
.set .LSWEPT, 0x508
.set .LDMA, 0x600                   # struct FWCfgDmaAccess, which is big-endian
.set .LVIDEO, 0xd0000000

.macro port_long port, value
    mov $\port, %dx
    mov $\value, %eax
    out %eax, %dx
.endm

.macro pci_config slot, register, value
    port_long 0xcf8, (0x80000000+(\slot<<11)+\register)
    port_long 0xcfc, \value
.endm

.macro send_ipi target, command
    mov $0xfee00300, %ebx
    movl $(\target<<24), %es:0x10(%ebx)
    movl $\command, %es:(%ebx)
.endm

# Loads edi with the next byte of an area. Every other step uses its first page, which therefore joins the working set.
.macro next_byte area
    mov .LSTEPS, %edi
    shr %edi
    mov %edi, %eax
    jc 9f
    xor %eax, %eax
9:  and $({AREA_PAGES}-1), %eax
    shl $12, %eax
    and $0xfff, %edi
    lea \area(%edi,%eax), %edi
.endm

# The SMI handler.
    next_byte {SMM}
    incb (%edi)
    rsm

# vCPU 0 starts here. It leaves the ROM, because it changes that mapping.
.Lreset:
    xor %si, %si
    mov $(.LCOPY>>4), %ax
    mov %ax, %es
    xor %di, %di
    mov $(.Lend - KEMARI_WRITER_FIRMWARE), %cx
    rep movsb %cs:(%si), %es:(%di)
    ljmp $(.LCOPY>>4), $(1f - KEMARI_WRITER_FIRMWARE)
1:  mov $0x4000, %sp
    call .Lprepare_vcpu
    xor %edx, %edx
    mov $0x4b564d01, %ecx           # MSR_KVM_SYSTEM_TIME_NEW
    mov $({KVMCLOCK}+1), %eax
    wrmsr
    pci_config {VIDEO_SLOT}, 0x10, .LVIDEO
    pci_config {VIDEO_SLOT}, 0x04, 2
    send_ipi 1, 0x4500              # INIT
    send_ipi 1, (0x4601+(.LCOPY>>12))

.Lstep:
    incl .LSTEPS
    next_byte {VCPU}
    lock incb %es:(%edi)
    next_byte {READ}
    mov %es:(%edi), %al
    next_byte .LVIDEO
    incb %es:(%edi)
    next_byte {EMULATOR}
    mov $0x2ee, %dx                 # an unused port reads as 0xff
    insb %dx, %es:(%edi)
    next_byte {DEVICE}
    bswap %edi
    movl $0x0a000000, .LDMA         # select and read the signature
    movl $0x01000000, .LDMA+4       # one byte
    mov %edi, .LDMA+12
    port_long 0x518, ((.LDMA>>8)<<16)
    cmpb $0, %cs:{HAS_SMM}
    je 1f
    send_ipi 0, 0x4200              # SMI
1:  testb $7, .LSTEPS
    jnz .Lstep

# RAM at 0xf0000 merges with the RAM above it, so each change of PAM0 replaces the slot of all that RAM.
    port_long 0xcf8, 0x80000058
    mov $0xcfd, %dx
    in %dx, %al
    xor $0x30, %al
    movb $1, .LIS_REMAPPING
    out %al, %dx
    movb $0, .LIS_REMAPPING
    jmp .Lstep

# Gives es access to all addresses, and enables the local APIC.
.Lprepare_vcpu:
    lgdtl %cs:(.Lflat - KEMARI_WRITER_FIRMWARE)
    mov %cr0, %eax
    inc %ax
    mov %eax, %cr0
    mov $8, %bx
    mov %bx, %es
    dec %ax
    mov %eax, %cr0
    mov $0xfee000f0, %ebx
    movl $0x1ff, %es:(%ebx)
    ret

# The unused first descriptor holds the operand of lgdt. The second is a flat data segment.
.Lflat:
    .word 15
    .long .LCOPY + (.Lflat - KEMARI_WRITER_FIRMWARE)
    .word 0
    .quad 0x00cf93000000ffff

# vCPU 1 starts here.
.org KEMARI_WRITER_FIRMWARE + 0x1000
    ljmp $(.LCOPY>>4), $(1f - KEMARI_WRITER_FIRMWARE)
1:  mov $0x5000, %sp
    call .Lprepare_vcpu
2:  pause
    cmpb $0, .LIS_REMAPPING
    je 2b
    incl .LSWEPT
    mov .LSWEPT, %edi
    and $({SWEEP_PAGES}-1), %edi
    shl $12, %edi
    incl %es:{SWEEP}(%edi)
    jmp 2b
.Lend:

.org KEMARI_WRITER_FIRMWARE + 0xfff0
    mov $(.Lreset - KEMARI_WRITER_FIRMWARE), %ax    # a reset keeps PAM0, so the ROM may be absent at 0xf0000
    jmp *%ax
.org KEMARI_WRITER_FIRMWARE + 0x10000
.code64
.popsection
# The compiler may assemble other files in the same unit.
.purgem port_long
.purgem pci_config
.purgem send_ipi
.purgem next_byte
