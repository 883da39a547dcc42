#include "agent/instance/apt_settings.h"

#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define URL_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:/[]"

/* Cuts the line after its first URL. NULL: it has none, or one with a login or a query. */
static const char *url_cut(char *line)
{
    char *url = strstr(line, "http://");
    url = url != nullptr ? url : strstr(line, "https://");
    if (url == nullptr) {
        return nullptr;
    }
    url[strcspn(url, " \t\r\n\"")] = '\0';
    return url[strspn(url, URL_CHARACTERS)] == '\0' ? url : nullptr;
}

/* Takes only the first mirror of each archive. A later line may name a vendor's repository, with a
 * token in its path. */
static void mirror_take(char *line, struct apt_settings *out)
{
    char entry[APT_SETTINGS_BYTES];
    const char *url = url_cut(line);
    if (url == nullptr) {
        return;
    }
    const size_t used = strlen(out->mirrors), size = strlen(url);
    (void)snprintf(entry, sizeof entry, "%.*s ", (int)size - (url[size - 1] == '/'), url);
    const char *archive = strrchr(entry, '/');
    if (archive != nullptr && strstr("/debian /debian-security /ubuntu ", archive) != nullptr &&
        strstr(out->mirrors, archive) == nullptr && used + strlen(entry) < sizeof out->mirrors) {
        memcpy(out->mirrors + used, entry, strlen(entry) + 1);
    }
}

static void proxy_take(char *line, struct apt_settings *out)
{
    static const char key[] = "Acquire::http::Proxy ";
    if (strncasecmp(line, key, strlen(key)) == 0) {
        const char *url = url_cut(line);
        (void)snprintf(out->proxy, sizeof out->proxy, "%s", url != nullptr ? url : "");
    }
}

static void files_read(const char *folder, const char *names,
                       void (*take)(char *line, struct apt_settings *out), struct apt_settings *out)
{
    char pattern[PATH_MAX], line[APT_SETTINGS_BYTES];
    glob_t found = {};
    (void)snprintf(pattern, sizeof pattern, "%s/%s", folder, names);
    (void)glob(pattern, GLOB_BRACE, nullptr, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        FILE *file = fopen(found.gl_pathv[i], "re");
        /* A line that is cut could end within a login. */
        while (file != nullptr && fgets(line, sizeof line, file) != nullptr &&
               strlen(line) + 1 < sizeof line) {
            char *text = line + strspn(line, " \t");
            if (text[0] != '#') {
                take(text, out);
            }
        }
        if (file != nullptr) {
            (void)fclose(file);
        }
    }
    globfree(&found);
}

void apt_settings_read(const char *folder, struct apt_settings *out)
{
    *out = (struct apt_settings){.mirrors = ""};
    files_read(folder, "{mirrors/debian*.list,sources.list.d/{debian,ubuntu}.sources,sources.list}",
               mirror_take, out);
    files_read(folder, "{apt.conf.d/*,apt.conf}", proxy_take, out);
}
