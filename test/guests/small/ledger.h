/* Write verifier: stores one block per entry on a disk or in a file, and confirms only durable writes. */
#pragma once

/* Defaults to the guest's first disk. */
extern const char *ledger_path;

/* Closes the disks before shutdown. */
void ledger_close(void);

/* Writes an entry durably. Returns 0, or -1 on a missing disk or an I/O error. */
int ledger_write(unsigned long number);

/* Counts consecutive valid entries from the start. Returns -1 on a read error or if two disks differ. */
long ledger_read(void);
