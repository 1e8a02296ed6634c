#!/usr/bin/perl
# Exits with 0 if the kernel supports the engine's dirty page tracking, with 77 if this process may not use it, and with 1
# otherwise. Uses Perl because every Debian has perl-base and it needs no compiler. The x86-64 constants come from
# linux/userfaultfd.h.
use strict;
use warnings;
use constant {
    SYS_USERFAULTFD    => 323,
    O_CLOEXEC          => 02000000,
    UFFDIO_API         => 0xc018aa3f,
    UFFD_API           => 0xaa,
    WP_HUGETLBFS_SHMEM => 1 << 12,
};

my $userfaultfd = syscall(SYS_USERFAULTFD, O_CLOEXEC);
exit($!{EPERM} || $!{EACCES} ? 77 : 1) if $userfaultfd < 0;
open(my $handle, '+<&=', $userfaultfd) or exit 1;

# Request no feature. The kernel answers with the features that it supports.
my $api = pack('Q3', UFFD_API, 0, 0);
ioctl($handle, UFFDIO_API, $api) or exit 1;
my (undef, $features) = unpack('Q3', $api);
exit($features & WP_HUGETLBFS_SHMEM ? 0 : 1);
