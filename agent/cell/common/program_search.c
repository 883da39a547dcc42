#include "agent/cell/common/program_search.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static bool is_in(const char *folders, const char *name, char out[PATH_MAX])
{
    for (const char *at = folders; *at != '\0';) {
        const size_t size = strcspn(at, ":");
        const int used = snprintf(out, PATH_MAX, "%.*s/%s", (int)size, at, name);
        struct stat file;
        if (at[0] == '/' && used < PATH_MAX && stat(out, &file) == 0 && S_ISREG(file.st_mode) &&
            access(out, X_OK) == 0) {
            return true;
        }
        at += size + (at[size] == ':' ? 1 : 0);
    }
    return false;
}

bool program_search(const char *name, char *const *env, char out[PATH_MAX])
{
    static const char key[] = "PATH=";
    while (*env != nullptr && strncmp(*env, key, strlen(key)) != 0) {
        env++;
    }
    return (*env != nullptr && is_in(*env + strlen(key), name, out)) ||
           is_in("/usr/bin", name, out);
}
