#include "cli/common/builder_disk.h"

#include "proto/builders.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum {
    SAMPLE_US = 20 * 1000,
    LINE_BYTES_MAX = 1024,
    FULL_PART = 64,     /* A disk with less than this part free is full. */
    TIGHT_PART = 4,     /* With less than this part, it may have been full between two samples. */
    DOWNLOAD_TIMES = 3, /* A download is unpacked, and then packed into a layer. */
    DOWNLOAD_MIB_MAX = 1 << 20,
};

static struct {
    int folder;
    uint64_t bytes;   /* of this step; 0: the disk is not watched */
    uint64_t surplus; /* free space beyond that, since an agent without root limits only files */
    atomic_bool full, tight;
    uint64_t expected;
    char line[LINE_BYTES_MAX + 1];
    size_t line_size;
} disk;

unsigned builder_disk_step(void)
{
    return builder_step_named(getenv("SKEP_FUNCTION"));
}

uint64_t builder_disk_bytes(unsigned step)
{
    const char *most = getenv(BUILDER_DISK_VARIABLE);
    return most != nullptr ? builder_step_bytes(step, strtoull(most, nullptr, 10)) : 0;
}

static bool has_larger(unsigned step)
{
    return builder_disk_bytes(step + 1) > builder_disk_bytes(step);
}

/* ---- Samples ---- */

static void sample(void)
{
    struct statvfs now;
    if (disk.bytes == 0 || fstatvfs(disk.folder, &now) != 0) {
        return;
    }
    const uint64_t left = (uint64_t)now.f_bavail * now.f_frsize;
    if (left < disk.bytes / FULL_PART || now.f_ffree < now.f_files / FULL_PART) {
        disk.full = true;
    }
    if (left < disk.surplus + disk.bytes / TIGHT_PART || now.f_ffree < now.f_files / TIGHT_PART) {
        disk.tight = true;
    }
}

static void *sampler_run(void *data)
{
    while (!disk.full) {
        sample();
        (void)usleep(SAMPLE_US);
    }
    return data;
}

void builder_disk_watch(const char *folder)
{
    struct statvfs now;
    disk.folder = has_larger(builder_disk_step()) ? open(folder, O_RDONLY | O_CLOEXEC) : -1;
    if (disk.folder < 0 || fstatvfs(disk.folder, &now) != 0) {
        return;
    }
    const uint64_t left = (uint64_t)now.f_bavail * now.f_frsize;
    disk.bytes = builder_disk_bytes(builder_disk_step());
    disk.surplus = left > disk.bytes ? left - disk.bytes : 0;
    (void)signal(SIGXFSZ, SIG_IGN);
    sigset_t all, before;
    pthread_t thread;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    if (pthread_create(&thread, nullptr, sampler_run, nullptr) == 0) {
        (void)pthread_detach(thread);
    }
    (void)pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

/* ---- Messages ---- */

/* uv announces its large downloads at their start: "Downloading torch (846.9MiB)". */
static uint64_t download_bytes(const char *line)
{
    const char *size = strrchr(line, '(');
    if (strncmp(line, "Downloading ", strlen("Downloading ")) != 0 || size == nullptr) {
        return 0;
    }
    char *unit;
    double mib = strtod(size + 1, &unit);
    mib *= strcmp(unit, "GiB)") == 0 ? 1024 : strcmp(unit, "MiB)") == 0;
    return mib > 0 && mib < DOWNLOAD_MIB_MAX ? (uint64_t)(mib * (1 << 20)) : 0;
}

void builder_disk_read(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] != '\n') {
            disk.line[disk.line_size] = (char)text.data[i];
            disk.line_size += disk.line_size < LINE_BYTES_MAX;
            continue;
        }
        disk.line[disk.line_size] = '\0';
        disk.line_size = 0;
        builder_disk_expect(DOWNLOAD_TIMES * download_bytes(disk.line));
        if (strcasestr(disk.line, "no space left on device") != nullptr) {
            disk.full = true;
        }
    }
}

void builder_disk_note_full(void)
{
    disk.full = true;
}

void builder_disk_expect(uint64_t bytes)
{
    disk.expected = bytes < UINT64_MAX - disk.expected ? disk.expected + bytes : UINT64_MAX;
}

/* ---- Decisions ---- */

bool builder_disk_is_short(bool failed)
{
    sample();
    return has_larger(builder_disk_step()) && (disk.full || (failed && disk.tight));
}

unsigned builder_disk_choose(unsigned least)
{
    unsigned step = least;
    while (has_larger(step) && builder_disk_bytes(step) < disk.expected) {
        step++;
    }
    return step;
}
