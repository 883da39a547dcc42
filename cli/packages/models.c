/* Models of the Hugging Face Hub, each in a layer of its own. The lock has a section per entry:
 *
 *     OWNER/NAME[@REVISION] [PATTERN...]
 *       commit HASH
 *       file PATH
 *
 * programs/hub_model.py chooses and downloads the files. A token reaches it only through the
 * environment, or through the files of the hub's client. */
#include "cli/common/programs.h"
#include "cli/packages/build.h"
#include "cli/packages/uv.h"
#include "common/manifest/packages.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CLIENT "huggingface_hub>=0.34,<3"
#define COMMIT_MARK "\n  commit "
#define FILE_MARK "\n  file "

enum { COMMIT_DIGITS = 40 };

static const char *text_before(struct build *b, const char *text, const char *ends)
{
    return build_text(b, "%.*s", (int)strcspn(text, ends), text);
}

static const char *line_after(const char *line)
{
    line += strcspn(line, "\n");
    return line + (*line == '\n');
}

/* The complete section whose first line is `head` up to one of `ends`; NULL: there is none. */
static const char *section_find(struct build *b, const char *lock, const char *head,
                                const char *ends)
{
    const char *at = lock != NULL ? lock : "";
    while (*at != '\0' &&
           (strcspn(at, ends) != strlen(head) || strncmp(at, head, strlen(head)) != 0)) {
        at = line_after(at);
    }
    const char *commit = strchrnul(at, '\n');
    if (strncmp(commit, COMMIT_MARK, strlen(COMMIT_MARK)) != 0 ||
        strspn(commit + strlen(COMMIT_MARK), "0123456789abcdef") != COMMIT_DIGITS) {
        return NULL;
    }
    const char *files = commit + strlen(COMMIT_MARK) + COMMIT_DIGITS, *end = files;
    while (strncmp(end, FILE_MARK, strlen(FILE_MARK)) == 0) {
        end = strchrnul(end + 1, '\n');
    }
    return end > files ? build_text(b, "%.*s\n", (int)(end - at), at) : NULL;
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static struct status models_inputs(struct build *b)
{
    struct words names = {0};
    qsort(b->named.items, b->named.count, sizeof *b->named.items, by_text);
    for (size_t i = 0, size; i < b->named.count; i++) {
        const char *entry = b->named.items[i], *name = text_before(b, entry, "@ ");
        struct stat st;
        if (packages_model_folder(entry, &size) != NULL) {
            continue;
        }
        if (words_have(&names, name)) {
            return status_fail(b->msg, STATUS_INVALID,
                               "%s is listed twice; write all its patterns in one entry", name);
        }
        if (strcmp(entry, name) == 0 && stat(build_path(b, name), &st) == 0 &&
            S_ISDIR(st.st_mode)) {
            return status_fail(b->msg, STATUS_INVALID,
                               "%s is also a directory; write ./%s for that, or %s@main for the "
                               "hub's model",
                               name, name, name);
        }
        words_add(b, &names, name);
        words_add(b, &b->wanted, entry);
        build_input(b, entry);
    }
    return status_ok();
}

static struct status models_lock_check(struct build *b)
{
    for (size_t i = 0; i < b->wanted.count; i++) {
        if (section_find(b, b->lock, b->wanted.items[i], "\n") == NULL) {
            return status_fail(b->msg, STATUS_INVALID, "%s does not pin %s; delete the file",
                               b->lock_name, b->wanted.items[i]);
        }
    }
    return status_ok();
}

/* tree: NULL for the step `resolve`. */
static struct status client_run(struct build *b, const char *section, const char *tree)
{
    const char *client = build_text(b, "%s/client", b->work);
    struct words command = {0};
    char *error = NULL;
    TRY(access(client, F_OK) == 0 ? status_ok()
                                  : status_prefix(b->msg, uv_install_tool(b, client, WORDS(CLIENT)),
                                                  "install the hub's client"));
    TRY(build_write(b, build_text(b, "%s/section", b->work), section));
    WORDS_ADD(b, &command, uv_host_python(b), "-I", "-S", "-X", "utf8", "-c", program_hub_model,
              client, tree != NULL ? "fetch" : "resolve", tree);
    const struct status s = build_run(b, "the hub's client", b->work, &command);
    const char *reason = build_text(b, "%s/error", b->work);
    if (status_is_ok(s) || access(reason, F_OK) != 0) {
        return s;
    }
    TRY(build_read(b, reason, &error));
    return status_fail(b->msg, STATUS_FAILED, "%s", error);
}

/* A model keeps its commit when its patterns or other entries change. */
static struct status section_resolve(struct build *b, const char *entry, const char **out)
{
    const char *old = section_find(b, b->outdated, text_before(b, entry, " "), " \n");
    const char *commit = old != NULL ? text_before(b, line_after(old), "\n") : "";
    char *section = NULL;
    TRY(client_run(b, build_text(b, "%s\n%s", entry, commit), NULL));
    TRY(build_read(b, build_text(b, "%s/section", b->work), &section));
    *out = section;
    return status_ok();
}

static struct status models_install(struct build *b)
{
    const char *lock = "";
    for (size_t i = 0; i < b->wanted.count; i++) {
        const char *entry = b->wanted.items[i];
        const char *section = section_find(b, b->lock != NULL ? b->lock : b->outdated, entry, "\n");
        if (section == NULL) {
            TRY(section_resolve(b, entry, &section));
        }
        lock = build_text(b, "%s%s", lock, section);
        const char *files =
            build_text(b, "%s\n%s", text_before(b, entry, " "), line_after(section));
        build_part_add(b, text_before(b, entry, "@ "), files, files);
    }
    b->lock = b->lock != NULL ? b->lock : lock;
    return mkdir(b->tree, 0755) == 0 ? status_ok() : build_file_fail(b, b->tree);
}

const struct ecosystem ecosystem_models = {.name = "models",
                                           .tool = "huggingface_hub",
                                           .inputs = models_inputs,
                                           .lock_check = models_lock_check,
                                           .install = models_install,
                                           .part_make = client_run};
