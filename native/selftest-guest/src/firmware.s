# Real-mode firmware for an i440fx or q35 machine. lib.rs describes it, and defines the values in braces.
.pushsection .rodata.kemari_selftest_firmware, "a"
.globl KEMARI_SELFTEST_FIRMWARE
KEMARI_SELFTEST_FIRMWARE:
.code16

.set .LSEQUENCE, {STATUS}           # the fields of Status
.set .LSTAMP, {STATUS}+4
.set .LPREVIOUS_STAMP, {STATUS}+8
.set .LROUNDS, {STATUS}+12
.set .LSTEP, {STATUS}+16
.set .LWRITES, {STATUS}+20
.set .LBAD_READS, {STATUS}+24
.set .LTSC, {STATUS}+28
.set .LHANDLED, {STATUS}+32
.set .LIPI, 0                       # indexes into INTERRUPTS; the vectors start at 0x40
.set .LTIMER, 1
.set .LDISK, 2
.set .LRTC, 3
.set .LINIT, 4
.set .LPIT, 5
.set .LNIC, 6

.set .LLOAD, 0x600
.set .LHAS_X2APIC, 0x601
.set .LDISK_AVAILABLE, 0x604        # for each queue, the address of its available index
.set .LRX_AVAILABLE, 0x608
.set .LTX_AVAILABLE, 0x60c
.set .LLOW_PAGES, 0x610             # the RAM below 4 GiB
.set .LPAGE_DIRECTORIES, 0x620      # the top level of PAE paging, with 32 bytes
.set .LDISK_HEADER, 0x700
.set .LDISK_STATUS, 0x710
.set .LWRITE_BUFFER, 0x800
.set .LLAST_WRITES, 0xa00           # one number for each sector
.set .LPVCLOCK, {PVCLOCK}           # only KVM writes to this page
.set .LXSAVE_AREA, 0x5000
.set .LSTEAL_TIME, 0x6000           # and to this one
.set .LTSC_TO_NS_FACTOR, .LPVCLOCK+24   # ns = (ticks << shift) * factor >> 32
.set .LTSC_TO_NS_SHIFT, .LPVCLOCK+28    # signed
.set .LPACKET, 0x2000               # virtio header, then the frame
.set .LETHERNET, .LPACKET+10
.set .LIP, .LETHERNET+14
.set .LUDP, .LIP+20
.set .LMESSAGE, .LUDP+8
.set .LDISK_RING, 0x8000
.set .LRX_RING, 0x10000
.set .LTX_RING, 0x18000
.set .LPAGE_DIRECTORY, 0x21000
.set .LPAGE_TABLE, 0x22000
.set .LWINDOW, 0x200000             # the virtual address of that table's first page
.set .LSMI_ENTRY, 0x38000
.set .LUSED, 0x1000                 # from the available index to the used index, with 256 to 1,024 descriptors
.set .LHOT_PAGES, 0x100000
.set .LREAD_BUFFERS, 0x800000       # only QEMU writes to these 8 MiB
.set .LVIDEO, 0xd0000000
.set .LNIC_PORTS, 0xc200
.set .LDISK_PORTS, 0xc300

.macro out_to port, value, register
    mov $\port, %dx
    mov $\value, \register
    out \register, %dx
.endm

# Writes a register of the PCI device whose configuration address is in esi.
.macro configure register, value
    lea \register(%esi), %eax
    mov $0xcf8, %dx
    out %eax, %dx
    out_to 0xcfc, \value, %eax
.endm

# Maps or unmaps the RAM at 0xc8000. The first register is that of i440fx, and the second that of q35.
.macro set_pam2 value
    out_to 0xcf8, 0x80000058, %eax
    out_to 0xcff, \value, %al
    out_to 0xcf8, 0x80000090, %eax
    out_to 0xcfe, \value, %al
.endm

# Prepares a legacy virtio device. Its MSI-X entry 0 interrupts vCPU 1.
.macro prepare_virtio slot, ports, table, interrupt
    movzbl %cs:\slot, %esi
    shl $11, %esi
    or $0x80000000, %esi
    configure 0x10, \ports
    configure 0x14, \table
    configure 0x04, 7               # I/O, memory and bus master
    call .Lenable_msix
    mov $\table, %ebx
    movl $0xfee01000, %fs:(%ebx)
    movl $(0x40+\interrupt), %fs:8(%ebx)
    movl $0, %fs:12(%ebx)
.endm

# Every slot of a queue's available ring is 0, so each request starts at descriptor 0.
# The number of descriptors depends on QEMU's version and on the machine type.
.macro prepare_queue ports, number, ring, available
    out_to (\ports+14), \number, %ax
    out_to (\ports+8), (\ring>>12), %eax
    out_to (\ports+22), 0, %ax
    mov $(\ports+12), %dx
    xor %eax, %eax
    in %dx, %ax
    shl $4, %eax
    add $(\ring+2), %eax
    mov %eax, \available
.endm

.macro descriptor at, address, bytes, flags
    mov $\at, %ebx
    movl $\address, %fs:(%ebx)
    movl $\bytes, %fs:8(%ebx)
    movl $\flags, %fs:12(%ebx)      # the upper half is the next descriptor
.endm

.macro apic register, value, target=0
    mov $\register, %ecx
    mov $\target, %edx
    mov $\value, %eax
    call .Lwrite_apic
.endm

.macro start_vcpu number, entry
    apic 0x30, 0x4500, \number      # INIT
    apic 0x30, (0x46f0+(\entry>>12)), \number
.endm

# Sends a pin of the I/O APIC to vCPU 1.
.macro route pin, entry
    mov $0xfec00000, %ebx
    movl $(0x11+2*\pin), %fs:(%ebx)
    movl $0x01000000, %fs:0x10(%ebx)
    movl $(0x10+2*\pin), %fs:(%ebx)
    movl $\entry, %fs:0x10(%ebx)
.endm

.macro install interrupt, handler
    movw $(\handler - KEMARI_SELFTEST_FIRMWARE), ((0x40+\interrupt)*4)
    movw $0xf000, ((0x40+\interrupt)*4+2)
.endm

.macro begin_step interrupt
    movl $\interrupt, .LSTEP
    mov (.LHANDLED+\interrupt*4), %ebx
.endm

.macro await_step interrupt
1:  call .Lsleep
    cmp (.LHANDLED+\interrupt*4), %ebx
    je 1b
.endm

.macro end_handler interrupt
    call .Lend_interrupt
    incl (.LHANDLED+\interrupt*4)
    iret
.endm

.macro swap one, other, register
    mov \one, \register
    xchg \other, \register
    mov \register, \one
.endm

# vCPU 0 starts here.
    cli
    mov $0x4000, %sp
    call .Lprepare_vcpu
    out_to 0x21, 0xff, %al          # mask the PICs
    out_to 0xa1, 0xff, %al
    xor %edx, %edx
    mov $0x4b564d01, %ecx           # MSR_KVM_SYSTEM_TIME_NEW, which TCG ignores
    mov $(.LPVCLOCK+1), %eax
    wrmsr
    install .LIPI, .Lipi
    install .LTIMER, .Ltimer
    install .LDISK, .Ldisk
    install .LRTC, .Lrtc
    install .LPIT, .Lpit
    install .LNIC, .Lnic
    call .Lprepare_timer
    call .Lprepare_paging
    begin_step .LINIT
    start_vcpu 1, 0x1000
    await_step .LINIT

    mov $0x80000000, %esi           # search the root bus for QEMU's standard VGA
1:  mov %esi, %eax
    mov $0xcf8, %dx
    out %eax, %dx
    mov $0xcfc, %dx
    in %dx, %eax
    cmp $0x11111234, %eax
    jne 2f
    configure 0x10, .LVIDEO
    configure 0x04, 2
    movb $1, {HAS_VIDEO}
2:  add $0x100, %si
    jnz 1b

    prepare_virtio ({SLOTS}+1), .LDISK_PORTS, 0xe0000000, .LDISK
    prepare_queue .LDISK_PORTS, 0, .LDISK_RING, .LDISK_AVAILABLE
    descriptor .LDISK_RING, .LDISK_HEADER, 16, 0x10001
    descriptor (.LDISK_RING+16), 0, 512, 0x20000
    descriptor (.LDISK_RING+32), .LDISK_STATUS, 1, 2
    out_to (.LDISK_PORTS+18), 7, %al    # DRIVER_OK

    prepare_virtio {SLOTS}, .LNIC_PORTS, 0xe0001000, .LNIC
    prepare_queue .LNIC_PORTS, 0, .LRX_RING, .LRX_AVAILABLE
    prepare_queue .LNIC_PORTS, 1, .LTX_RING, .LTX_AVAILABLE
    descriptor .LRX_RING, .LPACKET, 2048, 2
    descriptor .LTX_RING, .LPACKET, (.LMESSAGE-.LPACKET+{MESSAGE_BYTES}), 0
    out_to (.LNIC_PORTS+18), 7, %al
    mov .LRX_AVAILABLE, %eax
    incw %fs:(%eax)
    out_to (.LNIC_PORTS+16), 0, %ax

# The first tick shows that the NIC is ready. QEMU drops earlier packets.
    route 8, (0x8040+.LRTC)         # level-triggered: a later tick cannot replace a lost one
    out_to 0x70, 0x0a, %al          # RTC: periodic interrupts at 32 Hz
    out_to 0x71, 0x2b, %al
    out_to 0x70, 0x0b, %al
    out_to 0x71, 0x42, %al
    route 2, (0x40+.LPIT)
    out_to 0x43, 0x34, %al          # PIT: the BIOS period of 55 ms
    out_to 0x40, 0, %al
    out_to 0x40, 0, %al

# A round repeats the steps until the RTC has ticked.
.Lround:
    cmpb $0, {CHANGE_MSRS}
    jne .Lchange_msrs
    call .Lwrite_unusually
    mov .LHANDLED+.LRTC*4, %edi
.Lsteps:
    cmpb ${IDLE}, .LLOAD
    jne 1f
    mov $20000000, %eax             # 20 ms
    call .Lsleep_for
    jmp .Lround
1:  call .Lwrite_memory
    begin_step .LIPI
    cmpb $0, {OMIT_IPI}
    jne 2f
    apic 0x30, (0x40+.LIPI), 1
2:  await_step .LIPI
    call .Luse_disk
    begin_step .LINIT
    start_vcpu 2, 0x2000
    await_step .LINIT
    cmp .LHANDLED+.LRTC*4, %edi
    je .Lsteps
    incl .LROUNDS
    jmp .Lround

# Inverts one bit of each listed MSR: the first that the MSR accepts, from bit 20 on. In an address, that bit enables nothing.
.Lchange_msrs:
    route 2, 0x10000
    route 8, 0x10000
    mov $20000000, %eax             # vCPU 1 finishes its handlers
    call .Lsleep_for
    apic 0x38, 0
    movl $(0xf0000000 + .Lskip_msr - KEMARI_SELFTEST_FIRMWARE), 13*4
    mov ${MSR_LIST}, %bp
.Lnext_msr:
    mov (%bp), %ecx
    add $4, %bp
    jecxz 4f
    stc
    rdmsr
    jnc .Lnext_msr
    mov %eax, %esi
    mov %edx, %edi
    mov $20, %ebx
1:  test $32, %bl
    jnz 2f
    btc %ebx, %eax
    jmp 3f
2:  btc %ebx, %edx
3:  wrmsr
    rdmsr
    xor %esi, %eax
    xor %edi, %edx
    or %edx, %eax
    jz 2f
    incb {CHANGED_MSRS}
    jmp .Lnext_msr
2:  mov %esi, %eax
    mov %edi, %edx
    inc %bx
    cmp $(20+64), %bx
    jne 1b
    jmp .Lnext_msr
4:  call .Lchange_registers
    movb $0, {CHANGE_MSRS}
1:  hlt
    jmp 1b

# Changes the debug addresses, and the state of SSE, AVX, AVX-512 and the protection keys that real mode can load.
.Lchange_registers:
    mov $0x5a5a5a5a, %eax
    mov %eax, %cr2
    mov %eax, %dr0
    mov %eax, %dr1
    mov %eax, %dr2
    mov %eax, %dr3
    mov $1, %eax
    cpuid
    bt $26, %ecx                    # XSAVE
    jnc 2f
    mov %cr4, %eax
    or $0x40200, %eax               # OSXSAVE and OSFXSR
    mov %eax, %cr4
    mov $0xd, %eax
    xor %ecx, %ecx
    cpuid
    and $0x2e7, %eax
    xor %edx, %edx
    xor %ecx, %ecx
    xsetbv
    xsave .LXSAVE_AREA
    mov %eax, .LXSAVE_AREA+512      # the components that are not in their initial state
    mov $160, %bx                   # XMM0
1:  movw $0x5a5a, .LXSAVE_AREA(%bx)
    add $2, %bx
    cmp $416, %bx
    jne 3f
    mov $576, %bx                   # skip the header
3:  cmp $0x1000, %bx
    jne 1b
    xrstor .LXSAVE_AREA
2:  ret

# Handles a general protection fault: skips RDMSR or WRMSR, and clears the carry flag.
.Lskip_msr:
    push %bp
    mov %sp, %bp
    addw $2, 2(%bp)
    andb $0xfe, 6(%bp)
    pop %bp
    iret

# Changes 16 pages each time, one page rarely, and one page of video memory.
.Lwrite_memory:
    rdtsc
    shrd ${TSC_SHIFT}, %edx, %eax
    mov %eax, .LTSC
    mov $.LHOT_PAGES, %eax
1:  incl %fs:(%eax)
    add $0x1000, %ax
    jnz 1b
    imul $(37*4096), .LHANDLED+.LINIT*4, %eax
    and $0xfff000, %eax
    lock incl %fs:{COLD_PAGES}(%eax)
    and $0x7ff000, %eax
    or $.LVIDEO, %eax
    incl %fs:(%eax)
    ret

# Writes pages that only KVM's dirty log can report.
.Lwrite_unusually:
    cmpb $0, {UNUSUAL_WRITES}
    je 1f
    imul $0x1001, .LROUNDS, %di
    and $0x7fff, %di
    push $0x9000
    pop %es
    mov $0x80, %dx                  # this port reads as 0xff
    insb
    push $0xc800
    pop %es
    set_pam2 0x33
    incb %es:(%di)
    set_pam2 0
    push $0
    pop %es
    xor %edx, %edx
    mov $0x4b564d03, %ecx           # MSR_KVM_STEAL_TIME; each write updates the page
    mov $(.LSTEAL_TIME+1), %eax
    wrmsr
    cmpb $0, {SENDS_SMI}
    je 1f
    mov $.LSMI_ENTRY, %ebx
    movl $0x0006fe2e, %fs:(%ebx)    # incb %cs:0x9000; rsm
    movl $0x90aa0f90, %fs:4(%ebx)
    apic 0x30, 0x4200               # an SMI to this vCPU
1:  ret

# Verifies the sector that is next in turn, and then overwrites it. A read therefore finds a lost write and a write from the future.
.Luse_disk:
    mov .LWRITES, %bp
    and $({SECTORS}-1), %bp
    mov %bp, .LDISK_HEADER+8
    shl $2, %bp
    imul $(9*512), .LHANDLED+.LINIT*4, %esi
    and $0x7ffe00, %esi
    add $.LREAD_BUFFERS, %esi
    movb $0, .LDISK_HEADER          # read
    movw $3, .LDISK_RING+28
    call .Ldisk_request
    mov %fs:(%esi), %eax
    cmp .LLAST_WRITES(%bp), %eax
    je 1f
    incl .LBAD_READS
1:  cmpb ${WRITING}, .LLOAD
    jne 1f
    mov .LWRITES, %eax
    inc %eax
    mov %eax, .LLAST_WRITES(%bp)
    mov $.LWRITE_BUFFER, %esi
    mov %eax, (%si)
    movb $1, .LDISK_HEADER          # write
    movw $1, .LDISK_RING+28
    call .Ldisk_request
    incl .LWRITES
1:  ret

# Runs the request with the buffer at esi.
.Ldisk_request:
    mov %esi, .LDISK_RING+16
    movb $0xff, .LDISK_STATUS
    begin_step .LDISK
    mov .LDISK_AVAILABLE, %eax
    incw %fs:(%eax)
    out_to (.LDISK_PORTS+16), 0, %ax
2:  await_step .LDISK
    cmpb $0xff, .LDISK_STATUS       # an emulated host can deliver an interrupt twice
    je 2b
    ret

# Selects the TSC-deadline mode of the APIC timer if the CPU has it, as Linux does. That mode needs the TSC frequency from KVM.
.Lprepare_timer:
    mov $1, %eax
    cpuid
    bt $24, %ecx
    jnc 1f
    cmpl $0, .LTSC_TO_NS_FACTOR
    je 1f
    movb $1, {USES_TSC_DEADLINE}
    apic 0x32, (0x40040+.LTIMER)
    ret
1:  apic 0x3e, 0xb                  # undivided, one-shot
    apic 0x32, (0x40+.LTIMER)
    ret

# Makes the APIC timer expire in eax nanoseconds.
.Lstart_timer:
    mov $0x38, %ecx                 # the initial count
    xor %edx, %edx
    cmpb $0, {USES_TSC_DEADLINE}
    je .Lwrite_apic
    xchg %eax, %edx
    divl .LTSC_TO_NS_FACTOR
    mov .LTSC_TO_NS_SHIFT, %cl
    test %cl, %cl
    js 1f
    shr %cl, %eax
    jmp 2f
1:  neg %cl
    shl %cl, %eax
2:  mov %eax, %ecx
    rdtsc
    add %ecx, %eax
    adc $0, %edx
    mov $0x6e0, %ecx                # IA32_TSC_DEADLINE
    wrmsr
    ret

.Lsleep:
    mov $500000, %eax               # 0.5 ms
.Lsleep_for:
    push %ebx
    mov .LHANDLED+.LTIMER*4, %ebx
    call .Lstart_timer
1:  sti
    hlt
    cli
    cmp .LHANDLED+.LTIMER*4, %ebx
    je 1b
    pop %ebx
    ret

.Lipi:
    end_handler .LIPI
.Ltimer:
    end_handler .LTIMER
.Ldisk:
    end_handler .LDISK
.Lpit:
    end_handler .LPIT
.Lrtc:
    pushal
    movb $0, {RTC_INDEX}
    out_to 0x70, 0x0c, %al          # reading this register lowers the line
    in $0x71, %al
    out_to 0x70, 0x5a, %al          # KVM could queue this write
    mov %al, {RTC_INDEX}
    popal
    end_handler .LRTC

# One buffer alternates between the two queues, so the receive ring is full until the reply has left.
.Lnic:
    pushal
    mov .LRX_AVAILABLE, %esi
    mov .LTX_AVAILABLE, %edi
    mov %fs:.LUSED(%esi), %bx
    cmp %fs:(%edi), %bx
    je 1f
    pushal
    call .Lanswer
    popal
    mov %bx, %fs:(%edi)
    out_to (.LNIC_PORTS+16), 1, %ax
1:  mov %fs:.LUSED(%edi), %bx
    inc %bx
    cmp %fs:(%esi), %bx
    je 1f
    mov %bx, %fs:(%esi)
    out_to (.LNIC_PORTS+16), 0, %ax
1:  popal
    call .Lend_interrupt
    iret

# Turns the request into its reply. The lengths and the IP checksum stay the same.
.Lanswer:
    movw $0, .LPACKET
    cmpw $0x0008, .LETHERNET+12
    jne .Lforeign
    cmpw ${PORT}, .LUDP+2
    jne .Lforeign
1:  pause
    mov $1, %al
    mov $2, %cl
    lock cmpxchg %cl, {HOLD_INPUT}
    test %al, %al
    jnz 1b
    mov .LSEQUENCE, %ecx
    inc %ecx
    cmp .LMESSAGE, %ecx
    jne 1f
    rdtsc
    xchg .LSTAMP, %eax
    mov %eax, .LPREVIOUS_STAMP
    mov .LMESSAGE+4, %al
    mov %al, .LLOAD
    mov %ecx, .LSEQUENCE
    call .Lwrite_pages
1:  mov ${STATUS}, %si
    mov $(.LMESSAGE+{MESSAGE_BYTES}-{STATUS_BYTES}), %di
    mov $({STATUS_BYTES}/4), %cx
    rep movsl
    swap .LETHERNET, (.LETHERNET+6), %eax
    swap (.LETHERNET+4), (.LETHERNET+10), %ax
    swap (.LIP+12), (.LIP+16), %eax
    swap .LUDP, (.LUDP+2), %ax
    movw $0, .LUDP+6                # no checksum
    ret
.Lforeign:
    orb $1, .LETHERNET+6            # a bridge drops a frame from a multicast address
    ret

# Reads the size of RAM, and maps the first 2 MiB to themselves.
.Lprepare_paging:
    xor %eax, %eax
    out_to 0x70, 0x35, %al          # CMOS: the RAM between 16 MiB and 4 GiB, in units of 64 KiB
    in $0x71, %al
    mov %al, %ah
    out_to 0x70, 0x34, %al
    in $0x71, %al
    shl $4, %eax
    add $0x1000, %eax
    mov %eax, .LLOW_PAGES
    mov $.LPAGE_DIRECTORY, %ebx
    movl $0xe3, %fs:(%ebx)          # present, writable, accessed, dirty and large
    movl $(.LPAGE_TABLE+0x23), %fs:8(%ebx)
    ret

# Performs the PageWrites of the request. It maps one page after the other into the window.
.Lwrite_pages:
    mov .LMESSAGE+6, %cx
    test %cx, %cx
    jz 3f
    movl $(.LPAGE_DIRECTORY+1), .LPAGE_DIRECTORIES  # an emulated host sets an accessed bit here, which KVM rejects
    mov $.LPAGE_DIRECTORIES, %eax
    mov %eax, %cr3
    mov $0x20, %eax                 # PAE
    mov %eax, %cr4
    mov %cr0, %edi
    mov %edi, %eax
    or $0x80000001, %eax            # paging and protected mode
    mov %eax, %cr0
    mov $.LPAGE_TABLE, %ebx
    mov $.LWINDOW, %ebp
    mov .LMESSAGE+8, %esi
1:  mov %esi, %eax
    cmp .LLOW_PAGES, %eax
    jb 2f
    sub .LLOW_PAGES, %eax
    add $0x100000, %eax             # the remaining RAM starts at 4 GiB
2:  xor %edx, %edx
    shld $12, %eax, %edx
    shl $12, %eax
    or $0x63, %al
    mov %eax, %fs:(%ebx)
    mov %edx, %fs:4(%ebx)
    invlpg %fs:(%ebp)
    incl %fs:(%ebp)
    add .LMESSAGE+12, %esi
    loop 1b
    mov %edi, %cr0
3:  ret

# Gives fs access to all addresses, and enables the local APIC. The other segments have been 0 since the reset.
.Lprepare_vcpu:
    lgdtl %cs:(.Lflat - KEMARI_SELFTEST_FIRMWARE)
    mov %cr0, %eax
    inc %ax
    mov %eax, %cr0
    mov $8, %bx
    mov %bx, %fs
    dec %ax
    mov %eax, %cr0
    mov $1, %eax
    cpuid
    bt $21, %ecx
    jnc 1f
    movb $1, .LHAS_X2APIC
    mov $0x1b, %ecx
    rdmsr
    or $0xc00, %eax
    wrmsr
1:  apic 0x0f, 0x1ff
    ret

.Lend_interrupt:
    pushal
    apic 0x0b, 0
    popal
    ret

# Writes eax to the local APIC's register ecx. edx is the destination of an IPI.
.Lwrite_apic:
    cmpb $0, .LHAS_X2APIC
    je 1f
    add $0x800, %cx
    wrmsr
    ret
1:  shl $4, %cx
    add $0xfee00000, %ecx
    cmp $0x300, %cx
    jne 1f
    shl $24, %edx
    mov %edx, %fs:0x10(%ecx)
1:  mov %eax, %fs:(%ecx)
    ret

# MSI-X is the first capability of the device at esi.
.Lenable_msix:
    lea 0x34(%esi), %eax
    mov $0xcf8, %dx
    out %eax, %dx
    mov $0xcfc, %dx
    in %dx, %al
    movzbl %al, %eax
    or %esi, %eax
    mov $0xcf8, %dx
    out %eax, %dx
    out_to 0xcfe, 0x8000, %ax
    ret

# The unused first descriptor holds the operand of lgdt. The second is a flat data segment.
.Lflat:
    .word 15
    .long 0xf0000 + (.Lflat - KEMARI_SELFTEST_FIRMWARE)
    .word 0
    .quad 0x00cf93000000ffff

# vCPU 1 starts here.
.org KEMARI_SELFTEST_FIRMWARE + 0x1000
    ljmp $0xf000, $(1f - KEMARI_SELFTEST_FIRMWARE)
1:  mov $0x5000, %sp
    call .Lprepare_vcpu
    incl .LHANDLED+.LINIT*4
    sti
1:  hlt
    jmp 1b

# vCPU 2 starts here.
.org KEMARI_SELFTEST_FIRMWARE + 0x2000
    incl .LHANDLED+.LINIT*4
1:  hlt
    jmp 1b

.org KEMARI_SELFTEST_FIRMWARE + 0xfff0
    ljmp $0xf000, $0
.org KEMARI_SELFTEST_FIRMWARE + 0x10000
.code64
.popsection
