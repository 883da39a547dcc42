#include "agent/instance/log_class.h"

#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

void log_class_set_ordinary(const char *folder)
{
    char file[PATH_MAX + 32];
    (void)snprintf(file, sizeof file, "%s/log" LOG_CLASS_SUFFIX, folder);
    (void)mknod(file, S_IFREG | 0600, 0);
}

bool log_class_is_phi(const struct logring *ring, const char *path)
{
    char file[PATH_MAX + 32];
    (void)snprintf(file, sizeof file, "%s" LOG_CLASS_SUFFIX, path);
    return ring->state != LOGRING_PLAIN && access(file, F_OK) != 0;
}
