# Real-mode firmware for an i440fx machine with three vCPUs and a virtio disk in slot 3. interrupts.rs defines the
# addresses in braces. vCPU 0 causes one interrupt after another and waits for each handler, so one lost interrupt stops it.
.pushsection .rodata.kemari_interrupt_firmware, "a"
.globl KEMARI_INTERRUPT_FIRMWARE
KEMARI_INTERRUPT_FIRMWARE:
.code16

.set .LHANDLED, 0x600               # one counter for each vector from 0x40
.set .LREQUEST, 0x700
.set .LRING, 0x8000
.set .LVIRTIO, 0xc300

.macro out_to port, value, register
    mov $\port, %dx
    mov $\value, \register
    out \register, %dx
.endm

.macro select_config register
    out_to 0xcf8, (0x80001800+\register), %eax
.endm

# Writes an x2APIC register.
.macro apic register, value, target=0
    mov $(0x800+\register), %ecx
    mov $\target, %edx
    mov $\value, %eax
    wrmsr
.endm

.macro enable_apic
    mov $0x1b, %ecx
    rdmsr
    or $0xc00, %eax
    wrmsr
    apic 0x0f, 0x1ff
.endm

.macro start_vcpu number, entry
    apic 0x30, 0x4500, \number      # INIT
    apic 0x30, (0x46f0+(\entry>>12)), \number
.endm

.macro install vector, handler
    movw $(\handler - KEMARI_INTERRUPT_FIRMWARE), (\vector*4)
    movw $0xf000, (\vector*4+2)
.endm

.macro begin_step step
    movl $\step, {STEP}
    mov (.LHANDLED+\step*4), %ebx
.endm

.macro await_step step
1:  cmp (.LHANDLED+\step*4), %ebx
    je 1b
.endm

.macro end_handler step
    pushal
    apic 0x0b, 0                    # EOI
    popal
    incl (.LHANDLED+\step*4)
    iret
.endm

    cli
    xor %ax, %ax
    mov %ax, %ds
    mov %ax, %ss
    mov $0x7000, %sp
    lgdtl %cs:(.Lflat - KEMARI_INTERRUPT_FIRMWARE)
    mov %cr0, %eax                  # enter protected mode briefly, to reach the I/O APIC and the MSI-X table
    inc %ax
    mov %eax, %cr0
    mov $8, %bx
    mov %bx, %fs
    dec %ax
    mov %eax, %cr0
    out_to 0x21, 0xff, %al          # mask the PICs
    out_to 0xa1, 0xff, %al
    enable_apic
    install 0x40, .Lipi
    install 0x41, .Ltimer
    install 0x42, .Ldisk
    install 0x43, .Lrtc
    apic 0x3e, 0xb                  # timer: undivided, one-shot
    apic 0x32, 0x41
    begin_step 4
    start_vcpu 1, 0x1000
    await_step 4

    mov $0xfec00000, %ebx           # I/O APIC pin 8 to vCPU 1, level-triggered: a later tick cannot replace a lost one
    movl $0x21, %fs:(%ebx)
    movl $0x01000000, %fs:0x10(%ebx)
    movl $0x20, %fs:(%ebx)
    movl $0x8043, %fs:0x10(%ebx)
    out_to 0x70, 0x0a, %al          # RTC: periodic interrupts at 32 Hz
    out_to 0x71, 0x2b, %al
    out_to 0x70, 0x0b, %al
    out_to 0x71, 0x42, %al

    select_config 0x10              # I/O BAR
    out_to 0xcfc, .LVIRTIO, %eax
    select_config 0x14              # MSI-X BAR
    out_to 0xcfc, 0xe0000000, %eax
    select_config 0x04              # I/O, memory and bus master
    out_to 0xcfc, 7, %eax
    select_config 0x34              # MSI-X is the first capability: enable it
    mov $0xcfc, %dx
    in %dx, %al
    movzbl %al, %eax
    or $0x80001800, %eax
    mov $0xcf8, %dx
    out %eax, %dx
    out_to 0xcfe, 0x8000, %ax
    mov $0xe0000000, %ebx           # table entry 0 to vCPU 1
    movl $0xfee01000, %fs:(%ebx)
    movl $0x42, %fs:8(%ebx)
    movl $0, %fs:12(%ebx)
    out_to (.LVIRTIO+8), (.LRING>>12), %eax
    mov $(.LVIRTIO+12), %dx         # the available ring follows the descriptors, whose number depends on QEMU's version
    in %dx, %ax
    shl $4, %ax
    mov %ax, %si
    out_to (.LVIRTIO+22), 0, %ax    # the queue uses that entry
    out_to (.LVIRTIO+18), 7, %al    # DRIVER_OK
    movl $.LREQUEST, .LRING         # descriptors of a read of sector 0: header, then data and status
    movl $16, .LRING+8
    movl $0x10001, .LRING+12
    movl $(.LREQUEST+16), .LRING+16
    movl $513, .LRING+24
    movl $2, .LRING+28
    sti

# A round repeats the other steps until the RTC has ticked.
.Lround:
    mov .LHANDLED+12, %edi
.Lsteps:
    call .Lsleep
    begin_step 0
    apic 0x30, 0x40, 1
    await_step 0
    call .Lsleep
    begin_step 2
    incw .LRING+2(%si)              # every slot of the available ring names descriptor 0
    out_to (.LVIRTIO+16), 0, %ax
    await_step 2
    call .Lsleep
    begin_step 4
    start_vcpu 2, 0x2000
    await_step 4
    cmp .LHANDLED+12, %edi
    je .Lsteps
    incl {ROUNDS}
    jmp .Lround

.Lsleep:
    begin_step 1
    apic 0x38, 500000               # 0.5 ms
    await_step 1
    ret

.Lipi:
    end_handler 0
.Ltimer:
    end_handler 1
.Ldisk:
    end_handler 2
.Lrtc:
    pushal
    out_to 0x70, 0x0c, %al          # reading this register lowers the line
    in $0x71, %al
    popal
    end_handler 3

# The unused first descriptor holds the operand of lgdt. The second is a flat data segment.
.Lflat:
    .word 15
    .long 0xf0000 + (.Lflat - KEMARI_INTERRUPT_FIRMWARE)
    .word 0
    .quad 0x00cf93000000ffff

# vCPU 1 handles the interrupts.
.org KEMARI_INTERRUPT_FIRMWARE + 0x1000
    mov $0x6000, %sp
    enable_apic
    incl .LHANDLED+16
    sti
1:  hlt
    jmp 1b

# vCPU 2 is started in every round.
.org KEMARI_INTERRUPT_FIRMWARE + 0x2000
    incl .LHANDLED+16
1:  hlt
    jmp 1b

.org KEMARI_INTERRUPT_FIRMWARE + 0xfff0
    ljmp $0xf000, $0
.org KEMARI_INTERRUPT_FIRMWARE + 0x10000
.code64
.popsection
