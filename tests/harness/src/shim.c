/* Preloaded into a server: makes its syncs slow, its writes hang, or its time of day wrong.
 * The settings are in the file that RINGCASK_SHIM names, and the test changes them at any time. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static volatile const struct { int64_t sync_ms, are_writes_hung, clock_ahead_ms; } *settings;
static int (*real_fdatasync)(int);
static ssize_t (*real_pwrite64)(int, const void *, size_t, off64_t);
static int (*real_clock_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void begin(void) {
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    real_pwrite64 = dlsym(RTLD_NEXT, "pwrite64");
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    int file = open(getenv("RINGCASK_SHIM"), O_RDONLY);
    settings = mmap(NULL, sizeof *settings, PROT_READ, MAP_SHARED, file, 0);
    if (settings == MAP_FAILED) abort();
    close(file);
}

int fdatasync(int file) {
    for (int64_t ms = 0; ms < settings->sync_ms; ms += 50) usleep(50 * 1000);
    return real_fdatasync(file);
}

ssize_t pwrite64(int file, const void *bytes, size_t len, off64_t offset) {
    while (settings->are_writes_hung) usleep(50 * 1000);
    return real_pwrite64(file, bytes, len, offset);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int outcome = real_clock_gettime(clock, time);
    if (outcome == 0 && clock == CLOCK_REALTIME) {
        int64_t ms = time->tv_sec * 1000 + time->tv_nsec / 1000000 + settings->clock_ahead_ms;
        time->tv_sec = ms / 1000;
        time->tv_nsec = ms % 1000 * 1000000 + time->tv_nsec % 1000000;
    }
    return outcome;
}
