/* Preloaded into the servers of the benchmark: delays their syncs, and counts them and the bytes that they cover.
 *
 * SYNCS_DIR names a folder. Its file `delay` has the microseconds to add, and may change at any time. The counts go to a file
 * named after the process id. Bytes count when their descriptor is synced, which leaves out sockets and logs without a system call. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { FILE_COUNT_MAX = 1 << 16 };

static _Atomic uint64_t *delay_us;
static struct { _Atomic uint64_t syncs, bytes; } *counts;
static _Atomic uint64_t unsynced[FILE_COUNT_MAX];

static void *map(const char *name, size_t len) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", getenv("SYNCS_DIR"), name);
    int file = open(path, O_RDWR | O_CREAT, 0600);
    if (file < 0 || ftruncate(file, len) != 0) abort();
    void *mapped = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    close(file);
    return mapped;
}

__attribute__((constructor)) static void begin(void) {
    char pid[16];
    snprintf(pid, sizeof pid, "%d", getpid());
    delay_us = map("delay", sizeof *delay_us);
    counts = map(pid, sizeof *counts);
}

static ssize_t add_unsynced(int file, ssize_t len) {
    if (len > 0 && file < FILE_COUNT_MAX) unsynced[file] += len;
    return len;
}

static uint64_t take_unsynced(int file) {
    return file >= 0 && file < FILE_COUNT_MAX ? atomic_exchange(&unsynced[file], 0) : 0;
}

static int sync_slowly(long call, int file) {
    counts->syncs += 1;
    counts->bytes += take_unsynced(file);
    if (*delay_us > 0) usleep(*delay_us);
    return syscall(call, file);
}

int fsync(int file) {
    return sync_slowly(SYS_fsync, file);
}

int fdatasync(int file) {
    return sync_slowly(SYS_fdatasync, file);
}

ssize_t write(int file, const void *bytes, size_t len) {
    return add_unsynced(file, syscall(SYS_write, file, bytes, len));
}

ssize_t writev(int file, const struct iovec *parts, int count) {
    return add_unsynced(file, syscall(SYS_writev, file, parts, count));
}

ssize_t pwrite64(int file, const void *bytes, size_t len, off64_t offset) {
    return add_unsynced(file, syscall(SYS_pwrite64, file, bytes, len, offset));
}

ssize_t pwrite(int file, const void *bytes, size_t len, off_t offset) {
    return pwrite64(file, bytes, len, offset);
}

int close(int file) {
    take_unsynced(file);
    return syscall(SYS_close, file);
}
