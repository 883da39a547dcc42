#include "cli/packages/pip_lock.h"

#include <ctype.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

static const char *text_at(const json_t *object, const char *section, const char *key)
{
    const char *text = json_string_value(
        json_object_get(section != NULL ? json_object_get(object, section) : object, key));
    return text != NULL ? text : "";
}

/* The path of a file: URL relative to the function's directory, so that the lock file holds on
 * other machines; NULL if the URL leads elsewhere. */
static const char *path_inside(struct build *b, const char *url)
{
    static const char scheme[] = "file://";
    if (strncmp(url, scheme, strlen(scheme)) != 0) {
        return NULL;
    }
    char *path = build_text(b, "%s", url + strlen(scheme)), *to = path;
    for (const char *at = path; *at != '\0'; at++) {
        if (at[0] == '%' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2])) {
            *to++ = (char)strtol((const char[]){at[1], at[2], '\0'}, NULL, 16);
            at += 2;
        } else {
            *to++ = *at;
        }
    }
    *to = '\0';
    const size_t size = strlen(b->project->folder);
    return strncmp(path, b->project->folder, size) == 0 && (path[size] == '/' || path[size] == '\0')
               ? build_text(b, ".%s", path + size)
               : NULL;
}

static const char *requirement_of(struct build *b, const json_t *item)
{
    const json_t *download = json_object_get(item, "download_info");
    const char *name = text_at(item, "metadata", "name"), *url = text_at(download, NULL, "url");
    const char *vcs = text_at(download, "vcs_info", "vcs");
    const char *below = text_at(download, NULL, "subdirectory");
    if (!json_is_true(json_object_get(item, "is_direct"))) {
        return build_text(b, "%s==%s", name, text_at(item, "metadata", "version"));
    }
    const char *path = path_inside(b, url);
    if (vcs[0] != '\0') {
        url = build_text(b, "%s+%s@%s", vcs, url, text_at(download, "vcs_info", "commit_id"));
    } else if (path != NULL) {
        return path;
    }
    return build_text(b, "%s @ %s%s%s", name, url, below[0] != '\0' ? "#subdirectory=" : "", below);
}

/* Empty for a directory or a repository. */
static const char *sha256_of(const json_t *item)
{
    static const char mark[] = "sha256=";
    const json_t *archive = json_object_get(json_object_get(item, "download_info"), "archive_info");
    const char *single = text_at(archive, NULL, "hash");
    return strncmp(single, mark, strlen(mark)) == 0 ? single + strlen(mark)
                                                    : text_at(archive, "hashes", "sha256");
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

struct status pip_lock_of_report(struct build *b, const char *path)
{
    json_error_t error;
    json_t *report = json_load_file(path, 0, &error);
    const json_t *items = json_object_get(report, "install");
    if (!json_is_array(items)) {
        json_decref(report);
        return status_fail(b->msg, STATUS_CORRUPT, "pip's report has no list of packages");
    }
    bool hashes = true; /* pip takes hashes for all packages or for none. */
    for (size_t i = 0; i < json_array_size(items); i++) {
        hashes = hashes && sha256_of(json_array_get(items, i))[0] != '\0';
    }
    struct words lines = {0};
    words_add_all(b, &lines, b->options.items);
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *item = json_array_get(items, i);
        const char *line = requirement_of(b, item);
        words_add(b, &lines,
                  hashes ? build_text(b, "%s --hash=sha256:%s", line, sha256_of(item)) : line);
    }
    if (lines.count > b->options.count) {
        qsort(lines.items + b->options.count, lines.count - b->options.count, sizeof *lines.items,
              by_text);
    }
    json_decref(report);
    b->lock = words_join(b, &lines);
    return status_ok();
}
