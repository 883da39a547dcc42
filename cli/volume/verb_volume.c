/* skep volume list, ls, put, get and delete. */
#include "cli/volume/volume_copy.h"

#include "common/file.h"
#include "common/mem.h"
#include "proto/volume_command.h"
#include "proto/volumes.h"

#include <inttypes.h>
#include <limits.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct volume_command {
    struct cli *cli;
    struct name space, volume;
    char path[PATH_MAX]; /* VOLUME, or VOLUME/PATH without . and .. */
    struct client *client;
    struct volume_tool tool;
    struct arena arena;
    struct errmsg msg;
};

/* ---- Arguments ---- */

static struct status name_take(struct volume_command *v, const char *text)
{
    const char *slash = strchr(text, '/'), *in = v->cli->options.in;
    const char *name = slash != nullptr ? slash + 1 : text;
    const char *space = slash != nullptr ? text : in != nullptr ? in : NAMESPACE_DEFAULT;
    TRY(name_parse("the namespace", space,
                   slash != nullptr ? (size_t)(slash - text) : strlen(space), &v->space, &v->msg));
    TRY(v->cli->argc > 0 ? name_parse("the volume's name", name, strlen(name), &v->volume, &v->msg)
                         : status_ok());
    (void)snprintf(v->path, sizeof v->path, "%s", v->volume.text);
    return status_ok();
}

static struct status path_add(struct volume_command *v, const char *path)
{
    for (size_t size; *path != '\0'; path += size + (path[size] == '/')) {
        const size_t used = strlen(v->path);
        size = strcspn(path, "/");
        if (size == 2 && strncmp(path, "..", 2) == 0) {
            return status_fail(&v->msg, STATUS_INVALID, "a path in a volume cannot contain ..");
        }
        if (used + size + 2 > sizeof v->path) {
            return status_fail(&v->msg, STATUS_INVALID, "the path is too long");
        }
        if (size > 1 || (size == 1 && path[0] != '.')) {
            (void)snprintf(v->path + used, sizeof v->path - used, "/%.*s", (int)size, path);
        }
    }
    return status_ok();
}

static const char *argument(const struct volume_command *v, int at, const char *otherwise)
{
    return at < v->cli->argc ? v->cli->args[at] : otherwise;
}

/* Only a mount of all volumes can list them, or remove one's directory. */
static struct volume_access access_of(const struct volume_command *v, const char *command)
{
    const bool deletes = strcmp(command, "delete") == 0;
    const bool whole = deletes && strchr(v->path, '/') == nullptr;
    return (struct volume_access){.command = command,
                                  .volume =
                                      whole || v->volume.text[0] == '\0' ? nullptr : v->volume.text,
                                  .write = deletes || strcmp(command, "put") == 0,
                                  .deleted = whole ? v->volume.text : nullptr};
}

/* path_at: the place of the argument that is a path in the volume. */
static int command_run(struct cli *cli, const char *command, int path_at,
                       struct status (*prepare)(struct volume_command *v),
                       struct status (*run)(struct volume_command *v))
{
    struct volume_command v = {.cli = cli};
    char *const in = cli->options.in;
    int code = CLI_DONE;
    struct status s = name_take(&v, argument(&v, 0, ""));
    s = status_is_ok(s) ? path_add(&v, argument(&v, path_at, "")) : s;
    v.client = status_is_ok(s) ? cli_connect(cli, &code) : nullptr;
    s = v.client != nullptr && prepare != nullptr ? prepare(&v) : s;
    cli->options.in = v.space.text;
    if (v.client != nullptr && status_is_ok(s) &&
        volume_tool_open(&v.tool, cli, v.client, access_of(&v, command), &code)) {
        s = run(&v);
    }
    cli->options.in = in;
    if (!status_is_ok(s)) {
        code = v.msg.text[0] != '\0' ? cli_fail(s, v.msg.text) : CLI_USAGE;
    }
    volume_tool_close(&v.tool);
    client_close(v.client);
    arena_close(&v.arena);
    return code;
}

/* ---- Lists ---- */

static const char *keep(struct volume_command *v, const char *text)
{
    return mem_must(arena_text(&v->arena, text, strlen(text)));
}

static struct pair number_field(struct volume_command *v, const json_t *entry, const char *key)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%" PRIu64, volume_number(entry, key));
    return (struct pair){.key = key, .value = keep(v, text), .value_kind = 1};
}

static void row_add(struct volume_command *v, struct records *r, const struct pair *fields,
                    size_t count)
{
    struct pair *copy = mem_must(arena_zalloc(&v->arena, count, sizeof *copy));
    memcpy(copy, fields, count * sizeof *copy);
    r->rows[r->rows_count++] = (struct record){.fields = copy, .fields_count = count};
}

/* The temporary functions of these commands do not count. */
static bool mounts(const struct volume_command *v, const struct record *use, const char *volume)
{
    return record_is(use, "namespace", v->space.text) &&
           (record_is(use, "volume", volume) || record_is(use, "volume", SHARED_ALL)) &&
           !volume_command_is_temporary(record_value(use, "function"));
}

/* The functions of the namespace that use the volume. */
static struct status users_find(struct volume_command *v, const struct records *uses,
                                const char *volume, const char **out)
{
    struct buffer names = {};
    struct status s = status_ok();
    const char *last = "";
    for (size_t i = 0; i < uses->rows_count && status_is_ok(s); i++) {
        if (mounts(v, &uses->rows[i], volume) && !record_is(&uses->rows[i], "function", last)) {
            last = record_value(&uses->rows[i], "function");
            s = buffer_printf(&names, "%s%s", names.size > 0 ? ", " : "", last);
        }
    }
    *out =
        mem_must(arena_text(&v->arena, names.size > 0 ? (const char *)names.data : "", names.size));
    buffer_close(&names);
    return s;
}

static struct status list(struct volume_command *v)
{
    static const char *const columns[] = {"name", "modified=modified_ms", "used_by", nullptr};
    json_auto_t *entries = nullptr;
    struct records uses;
    TRY(cli_records_ask(v->client, "shared_volumes", "", &v->arena, &uses, &v->msg));
    const struct status listed = volume_tool_list(&v->tool, "", &entries, &v->msg);
    if (listed.code != STATUS_NOT_FOUND || v->tool.answered) {
        TRY(listed);
    }
    struct records r = {
        .rows = mem_must(arena_zalloc(&v->arena, json_array_size(entries) + 1, sizeof *r.rows))};
    for (size_t i = 0; i < json_array_size(entries); i++) {
        const json_t *e = json_array_get(entries, i);
        const char *name = volume_text(e, "name"), *users = "";
        TRY(users_find(v, &uses, name, &users));
        const struct pair fields[] = {{.key = "name", .value = name},
                                      {.key = "namespace", .value = v->space.text},
                                      number_field(v, e, "modified_ms"),
                                      {.key = "used_by", .value = users}};
        if (name[0] != '.') {
            row_add(v, &r, fields, countof(fields));
        }
    }
    (void)output_list(v->cli->json, &r, columns, "no shared volumes");
    return status_ok();
}

static struct status describe(struct volume_command *v, json_t **out)
{
    const struct volume_request request = {.op = "describe", .path = v->path};
    return status_prefix(&v->msg, volume_tool_ask(&v->tool, request, out, &v->msg), "%s", v->path);
}

static bool is_directory(const json_t *entry)
{
    return strcmp(volume_text(entry, "type"), "directory") == 0;
}

static struct status ls(struct volume_command *v)
{
    static const char *const columns[] = {"name", "type", "size=bytes", "modified=modified_ms",
                                          nullptr};
    json_auto_t *entry = nullptr;
    TRY(describe(v, &entry));
    json_auto_t *entries = is_directory(entry) ? nullptr : mem_must(json_pack("[O]", entry));
    TRY(entries == nullptr
            ? status_prefix(&v->msg, volume_tool_list(&v->tool, v->path, &entries, &v->msg), "%s",
                            v->path)
            : status_ok());
    struct records r = {
        .rows = mem_must(arena_zalloc(&v->arena, json_array_size(entries) + 1, sizeof *r.rows))};
    for (size_t i = 0; i < json_array_size(entries); i++) {
        const json_t *e = json_array_get(entries, i);
        const struct pair fields[] = {{.key = "name", .value = volume_text(e, "name")},
                                      {.key = "type", .value = volume_text(e, "type")},
                                      number_field(v, e, "bytes"),
                                      number_field(v, e, "modified_ms")};
        row_add(v, &r, fields, countof(fields));
    }
    (void)output_list(v->cli->json, &r, columns, "no files");
    return status_ok();
}

/* ---- Copies ---- */

/* Empty for ., .. and a path that ends in a slash: then the directory's content is copied. */
static const char *last_name(const char *path)
{
    const char *name = strrchr(path, '/') != nullptr ? strrchr(path, '/') + 1 : path;
    return strcmp(name, ".") == 0 || strcmp(name, "..") == 0 ? "" : name;
}

static void copied_print(const struct volume_command *v, const struct volume_copy *c,
                         const char *to)
{
    char files[24], bytes[24];
    (void)snprintf(files, sizeof files, "%" PRIu64, c->files);
    (void)snprintf(bytes, sizeof bytes, "%" PRIu64, c->bytes);
    struct pair fields[] = {{.key = "path", .value = to},
                            {.key = "files", .value = files, .value_kind = 1},
                            {.key = "bytes", .value = bytes, .value_kind = 1}};
    (void)output_done(v->cli, fields, countof(fields), "copied %s file%s with %s bytes to %s\n",
                      files, c->files == 1 ? "" : "s", bytes, to);
}

static struct status input_unnamed(struct volume_command *v)
{
    return status_fail(&v->msg, STATUS_INVALID, "name the file that gets standard input");
}

/* The mount creates the volume, so a mistaken command must fail before it. */
static struct status put_prepare(struct volume_command *v)
{
    const char *local = argument(v, 1, "");
    if (strcmp(local, "-") == 0) {
        return last_name(argument(v, 2, ""))[0] != '\0' ? status_ok() : input_unnamed(v);
    }
    return access(local, R_OK) == 0 ? status_ok() : file_error(&v->msg, "open", local);
}

static struct status put(struct volume_command *v)
{
    struct volume_copy c = {.tool = &v->tool, .msg = &v->msg};
    const char *local = argument(v, 1, "");
    json_auto_t *entry = nullptr;
    const struct status there = describe(v, &entry);
    TRY(there.code == STATUS_NOT_FOUND ? status_ok() : there);
    if (is_directory(entry) || last_name(argument(v, 2, ""))[0] == '\0') {
        TRY(strcmp(local, "-") != 0 ? path_add(v, last_name(local)) : input_unnamed(v));
    }
    TRY(volume_copy_put(&c, local, v->path));
    copied_print(v, &c, v->path);
    return status_ok();
}

static struct status get(struct volume_command *v)
{
    struct volume_copy c = {.tool = &v->tool, .msg = &v->msg};
    const char *local = argument(v, 2, "."), *name = last_name(argument(v, 1, ""));
    char joined[2 * PATH_MAX];
    struct stat st;
    if (strcmp(local, "-") != 0 && name[0] != '\0' && stat(local, &st) == 0 &&
        S_ISDIR(st.st_mode)) {
        (void)snprintf(joined, sizeof joined, "%s%s%s", local,
                       last_name(local)[0] == '\0' && local[strlen(local) - 1] == '/' ? "" : "/",
                       name);
        local = joined;
    }
    TRY(volume_copy_get(&c, v->path, local));
    if (strcmp(local, "-") != 0) {
        copied_print(v, &c, local);
    }
    return status_ok();
}

/* ---- Deletion ---- */

static const char *remedy_of(const struct record *use)
{
    return record_is(use, "revision", "unknown")
               ? "a node has not reported to the leader, so try again in 30 seconds"
           : record_is(use, "revision", "running")
               ? "an earlier revision still runs work, see skep ps"
           : record_is(use, "revision", "serving")
               ? "an earlier revision still serves, see skep why"
           : record_is(use, "volume", SHARED_ALL)
               ? "shared: '*' mounts every volume, so change that manifest first"
               : "remove it from their manifests first";
}

/* Instances would keep the removed directory. */
static struct status unused_check(struct volume_command *v)
{
    struct records uses;
    const char *users = "";
    if (strchr(v->path, '/') != nullptr) {
        return status_ok();
    }
    TRY(cli_records_ask(v->client, "shared_volumes", "", &v->arena, &uses, &v->msg));
    TRY(users_find(v, &uses, v->volume.text, &users));
    for (size_t i = uses.rows_count; i-- > 0;) {
        if (mounts(v, &uses.rows[i], v->volume.text)) {
            return status_fail(&v->msg, STATUS_CONFLICT, "the volume %s is used by %.200s; %s",
                               v->volume.text, users, remedy_of(&uses.rows[i]));
        }
    }
    return status_ok();
}

static struct status delete_prepare(struct volume_command *v)
{
    const bool whole = strchr(v->path, '/') == nullptr;
    if (whole && v->cli->argc > 1) {
        return status_fail(&v->msg, STATUS_INVALID,
                           "PATH names no entry; leave it out to delete the whole volume");
    }
    TRY(unused_check(v));
    v->msg.text[0] = '\0';
    return status_of(cli_confirm(v->cli, "Delete %s%s of the namespace %s%s?",
                                 whole ? "the volume " : "", v->path, v->space.text,
                                 whole ? " with all its files" : "")
                         ? STATUS_OK
                         : STATUS_CANCELED);
}

static struct status delete(struct volume_command *v)
{
    TRY(unused_check(v)); /* The prompt may have been open during a deploy. */
    for (bool more = true, first = true; more; first = false) {
        json_auto_t *answer = nullptr;
        const struct volume_request request = {
            .op = "delete", .path = v->path, .more = json_pack("{sb}", "first", first)};
        TRY(status_prefix(&v->msg, volume_tool_ask(&v->tool, request, &answer, &v->msg), "%s",
                          v->path));
        more = json_is_true(json_object_get(answer, "more"));
    }
    (void)output_done(v->cli, &(struct pair){.key = "deleted", .value = v->path}, 1, "deleted %s\n",
                      v->path);
    return status_ok();
}

int verb_volume_list(struct cli *cli)
{
    return command_run(cli, "list", 1, nullptr, list);
}

int verb_volume_ls(struct cli *cli)
{
    return command_run(cli, "ls", 1, nullptr, ls);
}

int verb_volume_put(struct cli *cli)
{
    return command_run(cli, "put", 2, put_prepare, put);
}

int verb_volume_get(struct cli *cli)
{
    return command_run(cli, "get", 1, nullptr, get);
}

int verb_volume_delete(struct cli *cli)
{
    return command_run(cli, "delete", 1, delete_prepare, delete);
}
