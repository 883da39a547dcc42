#include "agent/isolation/bait_image.h"

#include "agent/probe/probe.h"
#include "common/file.h"
#include "common/function/package.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum { FILE_MODE = 0600, FILE_PATH_BYTES = PATH_MAX + 32 };

static void path_of(const char *data, char path[PATH_MAX])
{
    (void)snprintf(path, PATH_MAX, "%s/bait-image", data);
}

struct status bait_image_make(const char *data, char path[PATH_MAX], struct errmsg *msg)
{
    char file[FILE_PATH_BYTES];
    bait_image_remove(data);
    path_of(data, path);
    (void)snprintf(file, sizeof file, "%s" PROBE_IMAGE_FILE, path);
    if (mkdir(path, 0755) != 0 || chmod(path, 0755) != 0 ||
        mknod(file, S_IFREG | FILE_MODE, 0) != 0) {
        return file_error(msg, "create", file);
    }
    (void)snprintf(file, sizeof file, "%s" PROBE_IMAGE_DEVICE, path);
    /* An agent in a container may be unable to create /dev/null's node. The probe also reads the
     * flags of its root. */
    (void)mknod(file, S_IFCHR | FILE_MODE, makedev(1, 3));
    return status_ok();
}

bool bait_image_is_changed(const char *path)
{
    char file[FILE_PATH_BYTES];
    struct stat st;
    (void)snprintf(file, sizeof file, "%s" PROBE_IMAGE_FILE, path);
    if (lstat(file, &st) != 0) { /* A failed or emptied disk is no breach. */
        return errno == ENOENT && access(path, F_OK) == 0;
    }
    return st.st_size != 0 || st.st_mode != (S_IFREG | FILE_MODE) || st.st_uid != geteuid();
}

void bait_image_remove(const char *data)
{
    char path[PATH_MAX];
    path_of(data, path);
    (void)!status_is_ok(package_remove(path, nullptr)); /* The next bait_image_make reports it. */
}
