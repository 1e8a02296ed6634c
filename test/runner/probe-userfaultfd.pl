#!/usr/bin/perl
# Exits with 0 if the kernel supports the engine's dirty page tracking, and with 1 otherwise. Uses Perl because every
# Debian has perl-base and it needs no compiler. The x86-64 constants come from linux/userfaultfd.h and linux/fs.h
# (PAGEMAP_SCAN).
use strict;
use warnings;
use constant {
    SYS_USERFAULTFD => 323,
    O_CLOEXEC       => 02000000,
    UFFDIO_API      => 0xc018aa3f,
    UFFD_API        => 0xaa,
    WP_ASYNC        => 1 << 15,
    PAGEMAP_SCAN    => 0xc0606610,
};

my $userfaultfd = syscall(SYS_USERFAULTFD, O_CLOEXEC);
exit 1 if $userfaultfd < 0;
open(my $handle, '+<&=', $userfaultfd) or exit 1;
my $api = pack('Q3', UFFD_API, WP_ASYNC, 0);
ioctl($handle, UFFDIO_API, $api) or exit 1;

# struct pm_scan_arg of an empty range: a kernel without the ioctl answers ENOTTY.
open(my $pagemap, '<', '/proc/self/pagemap') or exit 1;
my $scan = pack('Q12', 96, (0) x 11);
ioctl($pagemap, PAGEMAP_SCAN, $scan) or exit 1;
exit 0;
