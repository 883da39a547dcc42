#include "cli/deploy/build_context.h"

#include "cli/common/builder_files.h"
#include "cli/deploy/deploy_warnings.h"
#include "common/function/credential_file.h"
#include "common/json_buffer.h"
#include "common/manifest/build_keys.h"
#include "common/manifest/packages.h"
#include "common/manifest/root.h"
#include "common/mem.h"
#include "common/text_file.h"

#include <fnmatch.h>
#include <unistd.h>

#define DOCKERIGNORE ".dockerignore"
#define BLANKS " \t\v\f"

bool build_context_replaces_code(const struct function_spec *spec)
{
    bool replaces = spec_has_dockerfile(spec) && spec->handler[0] == '\0' &&
                    spec->packages_npm_count == 0 && !spec_code_is_apart(spec);
    for (size_t i = 0, size; i < spec->packages_models_count && replaces; i++) {
        replaces = packages_model_folder(spec->packages_models[i].text, &size) == nullptr;
    }
    return replaces;
}

/* ---- .dockerignore ---- */

struct context_rules {
    char file[PATH_MAX];    /* relative to the directory; empty: there is none */
    char context[PATH_MAX]; /* what the rules are relative to: empty, or a path with a slash */
    struct ignore rules;
    struct ignore parents;   /* the directories below which a path may be included again */
    struct buffer *restored; /* gets the rules of .skepignore that override Skep's defaults */
    const json_t *reads;     /* NULL: any path */
    bool keeps_all;          /* The function also gets the directory as its code. */
};

/* Cleans the pattern as a path. Docker's ** may share a name with other characters. */
static struct status pattern_translate(char *pattern, struct buffer *out)
{
    for (const char *part; (part = strsep(&pattern, "/")) != nullptr;) {
        if (strcmp(part, "..") == 0 && out->size > 0) {
            out->size = (size_t)((uint8_t *)memrchr(out->data, '/', out->size) - out->data);
        } else if (part[0] != '\0' && strcmp(part, ".") != 0) {
            const bool is_deep = strncmp(part, "**", 2) == 0 && part[2] != '\0';
            TRY(buffer_printf(out, "%s/%s", is_deep ? "/**" : "", part));
        }
    }
    return status_ok();
}

static struct status rule_add(struct ignore *to, const char *sign, struct bytes path,
                              const char *end)
{
    char rule[IGNORE_RULE_BYTES_MAX];
    const int size = snprintf(rule, sizeof rule, "%s%.*s%s", sign, (int)path.size, path.data, end);
    return size < (int)sizeof rule ? ignore_parse(to, "", bytes_of(rule, (size_t)size), nullptr)
                                   : status_of(STATUS_LIMIT);
}

/* Only a rule that names such a file overrides a default: !src leaves src/__pycache__ out. */
static struct status defaults_override(struct context_rules *r, const char *path)
{
    for (const char *part = path; *part == '/';) {
        part++;
        const size_t size = strcspn(part, "/");
        const bool names_credential = part[size] == '\0' && strpbrk(part, "*?[") == nullptr &&
                                      credential_file_may_be(path + 1);
        if (ignore_names_default(part, size) || names_credential) {
            TRY(buffer_printf(r->restored, "!%.*s\n", (int)(part + size - path), path));
        }
        part += size;
    }
    return status_ok();
}

static struct status path_add(struct context_rules *r, bool includes, struct bytes path)
{
    for (size_t i = 1; i < path.size && includes; i++) {
        TRY(path.data[i] == '/' ? rule_add(&r->parents, "", bytes_of(path.data, i), "/")
                                : status_ok());
    }
    TRY(rule_add(&r->rules, includes ? "!" : "", path, ""));
    return rule_add(&r->rules, includes ? "!" : "", path, "/**");
}

/* base: the directory that the rule is relative to, as in context_rules. */
static struct status line_add(struct context_rules *r, const char *base, char *line)
{
    for (size_t size = strlen(line); size > 0 && strchr(BLANKS, line[size - 1]) != nullptr;) {
        line[--size] = '\0';
    }
    line += strspn(line, BLANKS);
    const bool includes = line[0] == '!';
    line += includes;
    struct buffer path = {}, whole = {};
    struct status s = pattern_translate(line + strspn(line, BLANKS), &path);
    if (status_is_ok(s) && path.size > 0) {
        s = buffer_printf(&whole, "/%s%.*s", base, (int)path.size - 1, (char *)path.data + 1);
    }
    if (status_is_ok(s) && path.size > 0) {
        s = path_add(r, includes, bytes_of(whole.data, whole.size));
    }
    if (status_is_ok(s) && path.size > 0 && includes) {
        (void)mem_must(status_is_ok(buffer_append(&whole, "", 1)) ? &whole : nullptr);
        s = defaults_override(r, (const char *)whole.data);
    }
    buffer_close(&path);
    buffer_close(&whole);
    return s;
}

/* A builder needs the Dockerfile and the rules, even if the rules exclude them. */
static struct status text_add(struct context_rules *r, const char *dockerfile, struct buffer *text,
                              struct errmsg *msg)
{
    const size_t own_size = text->size;
    TRY(buffer_printf(text, "\n!%s\n!%s%c", dockerfile, r->file, '\0'));
    for (char *rest = (char *)text->data, *line; (line = strsep(&rest, "\r\n")) != nullptr;) {
        const bool is_own = line <= (char *)text->data + own_size;
        if (line[0] != '#' && !status_is_ok(line_add(r, is_own ? r->context : "", line))) {
            return status_fail(msg, STATUS_INVALID, "%s: the rule %.40s is too long", r->file,
                               line);
        }
    }
    return status_ok();
}

static struct status rules_load(struct context_rules *r, const char *folder,
                                const struct function_spec *spec, struct errmsg *msg)
{
    char path[2 * PATH_MAX];
    bool found = false;
    if (spec_has_context(spec) && strcmp(spec->build_context, ".") != 0) {
        (void)snprintf(r->context, sizeof r->context, "%s/", spec->build_context);
    }
    for (int i = 0; i < 2 && !found && spec_has_dockerfile(spec); i++) {
        (void)snprintf(r->file, sizeof r->file, "%.1024s" DOCKERIGNORE,
                       i == 0 ? spec->build_from + strlen("./") : r->context);
        (void)snprintf(path, sizeof path, "%s/%s", folder, r->file);
        found = access(path, F_OK) == 0;
    }
    if (!found) {
        r->file[0] = '\0';
        return status_ok();
    }
    struct buffer raw = {}, text = {};
    struct status s = input_read(path, IGNORE_BYTES_MAX, &raw, msg);
    if (status_is_ok(s) && !status_is_ok(text_file_decode(bytes_of(raw.data, raw.size), &text))) {
        s = status_fail(msg, STATUS_INVALID, "%s: is not a text file in UTF-8 or UTF-16", r->file);
    }
    s = status_is_ok(s) ? text_add(r, spec->build_from, &text, msg) : s;
    buffer_close(&raw);
    buffer_close(&text);
    return s;
}

static void rules_close(struct context_rules *r)
{
    ignore_close(&r->rules);
    ignore_close(&r->parents);
}

/* ---- Lists ---- */

/* Whether the file is a match of the pattern, is below one, or may lead to one. */
static bool pattern_reaches(const char *pattern, const char *path, mode_t mode)
{
    while (*pattern != '\0' && *path != '\0') {
        char part[PATH_MAX], name[PATH_MAX];
        const size_t part_size = strcspn(pattern, "/"), name_size = strcspn(path, "/");
        (void)snprintf(part, sizeof part, "%.*s", (int)part_size, pattern);
        (void)snprintf(name, sizeof name, "%.*s", (int)name_size, path);
        if (fnmatch(part, name, FNM_NOESCAPE) != 0) {
            return false;
        }
        pattern += part_size + (pattern[part_size] == '/');
        path += name_size + (path[name_size] == '/');
    }
    return *pattern == '\0' || S_ISDIR(mode) || S_ISLNK(mode);
}

static bool is_read(const json_t *reads, const char *path, mode_t mode)
{
    for (size_t i = 0; i < json_array_size(reads); i++) {
        if (pattern_reaches(json_string_value(json_array_get(reads, i)), path, mode)) {
            return true;
        }
    }
    return reads == nullptr;
}

/* Docker leaves sockets out too. */
static bool one_excludes(const void *data, const char *path, mode_t mode)
{
    const struct context_rules *r = data;
    if (r->keeps_all) {
        return false;
    }
    if (S_ISSOCK(mode) || !is_read(r->reads, path, mode)) {
        return true;
    }
    const bool folder = S_ISDIR(mode);
    return ignore_has(&r->rules, path, folder) && !ignore_has(&r->parents, path, folder);
}

/* The omissions' own rules come after the restored ones, and so prevail. */
static struct status list_open(const struct deployment *d, struct package_omissions without,
                               struct buffer *restored, struct package_list *out,
                               struct errmsg *msg)
{
    TRY(buffer_append(restored, without.rules.data, without.rules.size));
    without.rules = bytes_of(restored->data, restored->size);
    return package_list_open(out, d->folder, &without, msg);
}

struct context_union {
    struct context_rules *each;
    size_t count;
};

static bool all_exclude(const void *data, const char *path, mode_t mode)
{
    const struct context_union *u = data;
    size_t i = 0;
    while (i < u->count && one_excludes(&u->each[i], path, mode)) {
        i++;
    }
    return i == u->count;
}

struct status build_context_list_all(const struct deployment *d, struct package_omissions without,
                                     struct package_list *out, struct errmsg *msg)
{
    const struct context_union u = {mem_must(mem_zalloc(d->functions_count, sizeof *u.each)),
                                    d->functions_count};
    struct buffer restored = {};
    struct status s = status_ok();
    without.excludes = all_exclude;
    without.data = &u;
    for (size_t i = 0; i < u.count && status_is_ok(s); i++) {
        struct context_rules *r = &u.each[i];
        r->restored = &restored;
        r->reads = d->context_reads;
        r->keeps_all = !build_context_replaces_code(&d->functions[i].spec);
        without.any_links = without.any_links || !r->keeps_all;
        s = rules_load(r, d->folder, &d->functions[i].spec, msg);
    }
    if (status_is_ok(s)) {
        s = list_open(d, without, &restored, out, msg);
    }
    buffer_close(&restored);
    for (size_t i = 0; i < u.count; i++) {
        rules_close(&u.each[i]);
    }
    mem_free(u.each);
    return s;
}

/* ---- What a client sends ---- */

static const json_t *client_reads;

/* Installers read files that only they know, and a step of the manifest is planned only after the
 * earlier steps have run. clients/python/skep/_cli/manifest.py has the same rule. */
bool build_context_suffices(const struct function_spec *spec)
{
    return build_context_replaces_code(spec) && spec->build_steps_count == 0 &&
           spec->packages_python_count + spec->packages_conda_count == 0;
}

/* False if the path leads through a link, whose target a builder would lack, or is no pattern for
 * itself. */
static bool first_read_add(const struct deployment *d, json_t *reads, const char *name,
                           const char *suffix)
{
    char given[3 * PATH_MAX], real[PATH_MAX];
    const char *root = d->code->files.path;
    (void)snprintf(given, sizeof given, "%s/%s%s", root, name, suffix);
    if (strchr(name, '[') != nullptr ||
        (realpath(given, real) != nullptr && strcmp(real, given) != 0)) {
        return false;
    }
    return json_array_append_new(reads, json_text(given + strlen(root) + 1)) == 0;
}

/* The other files of a plan are those of builder_reads_ignored. */
json_t *build_context_first_reads(const struct deployment *d)
{
    json_auto_t *reads = mem_must(json_array());
    for (size_t i = 0; i < d->functions_count; i++) {
        const struct function_spec *spec = &d->functions[i].spec;
        if (!build_context_suffices(spec)) {
            return nullptr;
        }
        const char *dockerfile = spec->build_from + strlen("./");
        const bool is_below = spec_has_context(spec) && strcmp(spec->build_context, ".") != 0;
        const bool has_rules = is_below
                                   ? first_read_add(d, reads, spec->build_context, "/" DOCKERIGNORE)
                                   : first_read_add(d, reads, "", DOCKERIGNORE);
        if (!has_rules || !first_read_add(d, reads, dockerfile, "") ||
            !first_read_add(d, reads, dockerfile, DOCKERIGNORE)) {
            return nullptr;
        }
    }
    return first_read_add(d, reads, MANIFEST_FILE, "") ? json_incref(reads) : nullptr;
}

void build_context_sent_set(const json_t *reads)
{
    client_reads = reads;
}

bool build_context_is_unsent(void)
{
    return client_reads != nullptr && json_array_size(client_reads) == 0;
}

static bool is_sent(const json_t *path)
{
    for (size_t i = 0; i < json_array_size(client_reads); i++) {
        const json_t *sent = json_array_get(client_reads, i);
        if (json_string_length(sent) == 0 || json_equal(sent, path)) {
            return true;
        }
    }
    return client_reads == nullptr;
}

bool build_context_request(const json_t *reads)
{
    bool lacks = false;
    for (size_t i = 0; i < json_array_size(reads); i++) {
        const json_t *path = json_array_get(reads, i);
        if (!is_sent(path)) {
            builder_result_need_path(json_string_value(path));
            lacks = true;
        }
    }
    return lacks;
}

/* ---- Modes and links ---- */

static json_t *client_originals;

void build_context_originals_set(json_t *originals)
{
    client_originals = originals;
}

static json_t *link_read(const struct package_list *list, const struct package_entry *e)
{
    char target[PATH_MAX] = "";
    return json_text(readlinkat(list->root, e->path, target, sizeof target - 1) > 0 ? target
                                                                                    : e->target);
}

json_t *build_context_originals(const struct package_list *list)
{
    json_t *all = mem_must(json_object());
    for (size_t i = 0; i < list->count; i++) {
        const struct package_entry *e = &list->entries[i];
        if (e->mode != (S_IFREG | 0644) && (e->mode & ALLPERMS) != 0755) {
            json_t *value =
                S_ISLNK(e->mode) ? link_read(list, e) : json_integer(e->mode & ALLPERMS);
            (void)mem_must(json_object_set_new(all, e->path, value) == 0 ? all : nullptr);
        }
    }
    for (size_t i = 0; i < list->credentials_count; i++) {
        (void)mem_must(json_object_set_new(all, list->credentials[i], json_null()) == 0 ? all
                                                                                        : nullptr);
    }
    return all;
}

bool build_context_client_keeps(const char *path)
{
    return json_is_null(json_object_get(client_originals, path));
}

/* Those of the list, and in a builder those that its client has kept. */
static json_t *credentials_describe(const struct package_list *list)
{
    json_t *all = mem_must(json_array()), *original;
    const char *path;
    for (size_t i = 0; i < list->credentials_count; i++) {
        (void)json_array_append_new(all, json_string(list->credentials[i]));
    }
    json_object_foreach(client_originals, path, original) {
        if (json_is_null(original)) {
            (void)json_array_append_new(all, json_string(path));
        }
    }
    return all;
}

static json_t *entry_describe(const struct package_list *list, const struct package_entry *e)
{
    json_t *original = json_object_get(client_originals, e->path), *link = nullptr;
    mode_t mode = e->mode;
    if (S_ISLNK(mode)) {
        const size_t size = json_string_length(original);
        link = size > 0 && size < PATH_MAX ? json_incref(original) : mem_must(link_read(list, e));
    } else if (json_is_integer(original)) {
        mode = (mode & S_IFMT) | (mode_t)(json_integer_value(original) & ALLPERMS);
    }
    return json_pack("{s:s, s:i, s:o*}", "path", e->path, "mode", (int)mode, "link", link);
}

struct status build_context_describe(struct deployment *d, json_t *request, struct errmsg *msg)
{
    json_t *reads = json_object_get(request, "reads");
    if (build_context_request(reads)) {
        builder_hold_close(&d->installer);
        builder_rerun(nullptr, builder_own());
    }
    if (d->context_reads == nullptr) {
        d->context_reads = mem_must(json_array());
    }
    (void)mem_must(json_array_extend(d->context_reads, reads) == 0 ? reads : nullptr);
    struct buffer restored = {};
    struct context_rules r = {.file = "", .restored = &restored, .reads = reads};
    struct package_list list = {};
    const struct package_omissions without = {.rules = bytes_of(d->omitted.data, d->omitted.size),
                                              .excludes = one_excludes,
                                              .data = &r,
                                              .any_links = true};
    struct status s = rules_load(&r, d->folder, &d->spec, msg);
    if (status_is_ok(s)) {
        s = list_open(d, without, &restored, &list, msg);
    }
    buffer_close(&restored);
    rules_close(&r);
    TRY(s);
    if (d->cli->without_modules) {
        builder_modules_require(&list);
    }
    deploy_warnings_of_credentials(stderr, &list, &d->told_of_credentials);
    json_t *files = json_array();
    bool good = json_object_set_new(request, "credentials", credentials_describe(&list)) == 0;
    for (size_t i = 0; i < list.count && good; i++) {
        good = json_array_append_new(files, entry_describe(&list, &list.entries[i])) == 0;
    }
    package_list_close(&list);
    json_t *fields = json_pack("{s:o, s:o, s:s, s:s, s:b}", "files", files, "folder",
                               json_text(d->folder), "ignore", r.file, "defaults", ignore_defaults,
                               "is_upload", builder_own() != BUILDER_NONE);
    return json_object_update_new(request, fields) == 0 && good
               ? status_ok()
               : status_fail(msg, STATUS_NOMEM, "out of memory");
}
