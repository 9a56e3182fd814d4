/* Preloaded into a server of the benchmark: counts its calls of the C library's allocator.
 *
 * The count goes to the file `allocations` in the folder SYNCS_DIR. A `realloc` counts as one allocation. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

void *__libc_malloc(size_t len);
void *__libc_calloc(size_t count, size_t len);
void *__libc_realloc(void *old, size_t len);
void *__libc_memalign(size_t alignment, size_t len);

/* The loader allocates before the file is mapped. */
static _Atomic uint64_t early_count;
static _Atomic uint64_t *allocation_count = &early_count;

__attribute__((constructor)) static void begin(void) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/allocations", getenv("SYNCS_DIR"));
    int file = open(path, O_RDWR | O_CREAT, 0600);
    if (file < 0 || ftruncate(file, sizeof *allocation_count) != 0) abort();
    void *mapped = mmap(NULL, sizeof *allocation_count, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    close(file);
    allocation_count = mapped;
}

void *malloc(size_t len) {
    *allocation_count += 1;
    return __libc_malloc(len);
}

void *calloc(size_t count, size_t len) {
    *allocation_count += 1;
    return __libc_calloc(count, len);
}

void *realloc(void *old, size_t len) {
    *allocation_count += 1;
    return __libc_realloc(old, len);
}

int posix_memalign(void **result, size_t alignment, size_t len) {
    *allocation_count += 1;
    *result = __libc_memalign(alignment, len);
    return *result ? 0 : ENOMEM;
}
