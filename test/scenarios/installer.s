# A boot sector that acts as an installer. From a CD, it copies itself to the first disk. It reports on the serial port.
	.code16
	ljmp $0, $start
start:
	xor %ax, %ax
	mov %ax, %ds
	mov %ax, %es
	mov $booted, %si
	cmp $0x80, %dl
	je print
	# INT 13h, function 3: write one sector to cylinder 0, head 0, sector 1 of the first disk.
	mov $0x0301, %ax
	mov $0x7c00, %bx
	mov $0x0001, %cx
	mov $0x0080, %dx
	int $0x13
	jc halt
	mov $installed, %si
print:
	mov $0x3f8, %dx
	lodsb
	test %al, %al
	jz halt
	out %al, %dx
	jmp print
halt:
	hlt
	jmp halt
booted:
	.asciz "booted from the disk\n"
installed:
	.asciz "installed from the CD\n"
	.org 510
	.word 0xaa55
