/* Counts mounts, for tests that check that a cell leaves none. */
#ifndef TESTS_LIB_MOUNTS_H
#define TESTS_LIB_MOUNTS_H

#include <mntent.h>
#include <sched.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>

/* Moves this process into a private mount namespace, without the mounts in tests' scratch
 * directories: an inherited mount vanishes when its test removes the directory, which would change
 * the count. Call it as root, before the test mounts anything. */
static inline bool mounts_isolate(void)
{
    static const char *const scratch[] = {"/skep-t.",    "/skep-e2e.",    "/skep-vault",
                                          "/skep-test.", "/skep-volume-", "/skep-agent-test-"};
    if (unshare(CLONE_NEWNS) != 0 ||
        mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0) {
        return false;
    }
    /* A mount can hide another mount, so repeat until a pass detaches nothing. */
    for (bool detached = true; detached;) {
        FILE *table = setmntent("/proc/self/mounts", "re");
        if (table == nullptr) {
            return false;
        }
        detached = false;
        for (const struct mntent *m = getmntent(table); m != nullptr; m = getmntent(table)) {
            for (size_t i = 0; i < countof(scratch); i++) {
                if (strstr(m->mnt_dir, scratch[i]) != nullptr &&
                    umount2(m->mnt_dir, MNT_DETACH | UMOUNT_NOFOLLOW) == 0) {
                    detached = true;
                }
            }
        }
        (void)endmntent(table);
    }
    return true;
}

static inline size_t mounts_count_in(FILE *mountinfo)
{
    size_t count = 0;
    for (int c = getc(mountinfo); c != EOF; c = getc(mountinfo)) {
        count += c == '\n';
    }
    return count;
}

#endif
