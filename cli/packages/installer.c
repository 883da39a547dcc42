#include "cli/packages/installer.h"

#include "cli/common/builder_disk.h"
#include "cli/common/builder_files.h"
#include "cli/common/builder_preamble.h"
#include "cli/deploy/layer_upload.h"
#include "cli/image/meter.h"
#include "cli/image/unpack.h"
#include "cli/packages/parts.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"

#include <stdcountof.h>
#include <sys/stat.h>
#include <unistd.h>

/* Builders that wait for installers can fill a cluster. So each gives its capacity back after a
 * time that differs from that of the others. */
enum { FIRST_WAIT_MS = 10000, FIRST_WAIT_SPREAD_MS = 30000, LATER_WAIT_MS = 10 * 60 * 1000 };

/* The leader refuses the cell to an author who must use gVisor. */
static struct status hold_open(struct deployment *d, uint64_t wait_ms, struct errmsg *msg)
{
    struct name space, function;
    qname_namespace(d->spec.name, &space);
    TRY(builder_function(space.text, BUILDER_INSTALL, &function, msg));
    const struct status s =
        builder_hold_open(&d->installer, d->client, function.text, wait_ms, msg);
    if (s.code != STATUS_DENIED || strstr(msg->text, "gvisor") == nullptr) {
        return s;
    }
    TRY(builder_function(space.text, BUILDER_INSTALL_GVISOR, &function, msg));
    return builder_hold_open(&d->installer, d->client, function.text, wait_ms, msg);
}

struct status installer_open(struct deployment *d, struct build *b, enum package_set set)
{
    struct name space;
    qname_namespace(d->spec.name, &space);
    if (set == SET_DEBIAN) {
        return status_fail(
            b->msg, STATUS_UNSUPPORTED,
            "namespace %s has no layer for %s. The cluster installs Debian packages if a node for "
            "the function offers a writable root, and if you delete any such file that mmdebstrap "
            "wrote. Otherwise deploy once with skep and mmdebstrap on Linux",
            space.text, b->lock_name);
    }
    if (builder_own() != BUILDER_BUILD) {
        builder_rerun(space.text, BUILDER_BUILD);
    }
    if (d->installer.client != nullptr || b->ecosystem->runs_no_tool) {
        return status_ok();
    }
    const uint64_t wait_ms = FIRST_WAIT_MS + clock_now_us(clock_real()) % FIRST_WAIT_SPREAD_MS;
    const struct status s = hold_open(d, wait_ms, b->msg);
    if (s.code == STATUS_TIMEOUT) {
        builder_rerun(space.text, BUILDER_BUILD);
    }
    return s;
}

const char *installer_work(const struct build *b)
{
    return b->ecosystem == &ecosystem_conda ? BUILDER_SCRATCH "/conda" : BUILDER_SCRATCH "/work";
}

json_t *installer_parts_encode(const struct build *b)
{
    json_t *list = json_array();
    for (size_t i = 0; i < b->parts_count; i++) {
        const struct build_part *p = &b->parts[i];
        if (json_array_append_new(list, json_pack("[s, s, s?, b, I]", p->name, p->identity,
                                                  p->recipe, p->missing, (json_int_t)p->bytes)) !=
            0) {
            json_decref(list);
            return nullptr;
        }
    }
    return json_pack("{s:o, s:s?}", "list", list, "python", b->python);
}

static const char *text_take(struct build *b, const json_t *value)
{
    return json_is_string(value) ? build_text(b, "%s", json_string_value(value)) : nullptr;
}

struct status installer_parts_decode(struct build *b, json_t *object)
{
    const json_t *list = json_object_get(object, "list");
    b->python = text_take(b, json_object_get(object, "python"));
    b->parts_count = 0;
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *part = json_array_get(list, i);
        const char *name = text_take(b, json_array_get(part, 0));
        const char *identity = text_take(b, json_array_get(part, 1));
        if (i == parts_max(b) || name == nullptr || identity == nullptr) {
            return status_fail(b->msg, STATUS_INVALID, "the installer's part %zu is invalid",
                               i + 1);
        }
        build_part_add(b, name, identity, text_take(b, json_array_get(part, 2)));
        b->parts[i].missing = json_is_true(json_array_get(part, 3));
        b->parts[i].bytes = (uint64_t)json_integer_value(json_array_get(part, 4));
    }
    return status_ok();
}

/* What the installer cannot learn from the directory. NULL: a text is not UTF-8. */
static const char *order_make(const struct deployment *d, struct build *b, enum package_set set)
{
    const struct project *p = b->project;
    const size_t place = d->functions[d->at].place;
    json_auto_t *order =
        json_pack("{s:i, s:i, s:s, s:s?, s:s?, s:s?, s:b, s:b, s:O?}", "function", (int)place,
                  "set", (int)set, "lock_name",
                  set == SET_IMAGE ? b->lock_name : lock_name_of(b, &d->manifest, place, set),
                  "lock", b->lock, "python", p->python_version, "conda_lock",
                  set == SET_PIP ? p->conda_lock : nullptr, "conda_gpu", p->conda_gpu, "locked",
                  p->locked, "above", d->cli->above);
    const bool whole =
        json_object_set_new(order, "image",
                            json_string(set == SET_IMAGE ? b->named.items[0] : "")) == 0 &&
        json_object_set_new(order, "survey_only", json_boolean(b->survey_only)) == 0 &&
        /* Without this key, an installer of release 0.3.0 makes no parts. */
        json_object_set_new(order, "stacks", json_true()) == 0 &&
        json_object_set_new(order, "parts", installer_parts_encode(b)) == 0;
    return whole ? build_text(b, "%s\n", build_json_text(b, order)) : nullptr;
}

static void layers_renew(const void *deployment)
{
    layer_upload_renew(deployment);
}

static struct status command_run(struct deployment *d, struct build *b, const char *order,
                                 int output)
{
    static const char *const words[] = {BUILDER_PROGRAM};
    AUTO_CLOSE int archive = open(BUILDER_ARCHIVE_FILE, O_RDONLY | O_CLOEXEC);
    /* The hub's client reads none of the large files. */
    json_t *files = b->ecosystem != &ecosystem_models ? builder_preamble_get("files") : nullptr;
    struct buffer line = {};
    const struct status written = builder_preamble_write(files, nullptr, archive, &line);
    order = line.size > 0 ? build_text(b, "%.*s%s", (int)line.size, line.data, order) : order;
    buffer_close(&line);
    TRY(written);
    struct tool_output errors;
    const struct builder_command command = {.arg = {words, 1},
                                            .env = d->variables,
                                            .head = bytes_of(order, strlen(order)),
                                            .input = archive,
                                            .files = files,
                                            .folder = b->project->folder,
                                            .output = output,
                                            .errors = &errors,
                                            .on_errors = builder_disk_read,
                                            .on_wait = layers_renew,
                                            .data = d};
    json_auto_t *result = nullptr;
    int code;
    if (archive < 0 || ftruncate(output, 0) != 0 || lseek(output, 0, SEEK_SET) != 0) {
        return build_file_fail(b, BUILDER_ARCHIVE_FILE);
    }
    tool_output_begin(&errors, TOOL_OF_SKEP, build_subject(b), "installing");
    const struct status ran = builder_hold_run(&d->installer, &command, &code, b->msg);
    tool_output_end(&errors, !status_is_ok(ran) || code != 0);
    TRY(ran);
    TRY(builder_hold_result(&d->installer, &result, b->msg));
    const char *error = json_string_value(json_object_get(result, "error"));
    const char *lock = json_string_value(json_object_get(result, "lock"));
    const char *notes = json_string_value(json_object_get(result, "notes"));
    if (json_is_true(json_object_get(result, "needs_disk"))) {
        builder_disk_note_full();
    }
    if (code == 0 && builder_disk_is_short(false)) { /* The tool may have skipped files. */
        return status_fail(b->msg, STATUS_LIMIT, "the disk is full");
    }
    if (code != 0 || lock == nullptr) {
        return error != nullptr ? status_fail(b->msg, STATUS_FAILED, "%s", error)
                                : status_fail(b->msg, STATUS_FAILED,
                                              "the installer has exited with code %d", code);
    }
    if (b->parts_count > 0) { /* The second order changes nothing in the build. */
        return status_ok();
    }
    if (b->project->locked && b->lock != nullptr && strcmp(lock, b->lock) != 0) {
        return status_fail(b->msg, STATUS_FAILED, "the installer has changed %s", b->lock_name);
    }
    b->lock = build_text(b, "%s", lock);
    b->notes = notes != nullptr ? build_text(b, "%s", notes) : nullptr;
    b->image_bytes = (uint64_t)json_integer_value(json_object_get(result, "image_bytes"));
    b->image_bytes_min = (uint64_t)json_integer_value(json_object_get(result, "image_bytes_min"));
    b->inferior = json_is_true(json_object_get(result, "inferior"));
    b->unstable = b->unstable || json_is_true(json_object_get(result, "unstable"));
    return installer_parts_decode(b, json_object_get(result, "parts"));
}

const char *installer_archive(struct build *b, const char *tree)
{
    return build_text(b, "%s.tar", tree);
}

struct status installer_unpack(struct build *b)
{
    const char *path = installer_archive(b, b->tree);
    AUTO_CLOSE int archive = open(path, O_RDONLY | O_CLOEXEC);
    if (archive < 0 || unlink(path) != 0) {
        return build_file_fail(b, path);
    }
    AUTO_CLOSE int tree =
        mkdir(b->tree, 0755) == 0 ? open(b->tree, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (tree < 0) {
        return build_file_fail(b, b->tree);
    }
    struct image_unpack u;
    image_unpack_init(&u, tree);
    const struct status s = image_unpack_outer(&u, archive, b->msg);
    image_unpack_close(&u);
    return s;
}

static struct status loss_explain(struct build *b, struct status s)
{
    return s.code == STATUS_NOT_FOUND
               ? status_prefix(b->msg, status_of(STATUS_FAILED), "the installer")
               : s;
}

/* For an order that needs nothing of an earlier order. */
static struct status fresh_command_run(struct deployment *d, struct build *b, const char *order,
                                       int output)
{
    const struct status s = command_run(d, b, order, output);
    if (s.code != STATUS_NOT_FOUND) {
        return s;
    }
    /* The installer was idle while a large layer was packed or uploaded, or is lost. */
    builder_hold_close(&d->installer);
    TRY(hold_open(d, LATER_WAIT_MS, b->msg));
    return command_run(d, b, order, output);
}

struct status installer_run(struct deployment *d, struct build *b, enum package_set set)
{
    const char *order = order_make(d, b, set), *path = installer_archive(b, b->tree);
    if (order == nullptr) {
        return status_fail(b->msg, STATUS_INVALID, "%s: is not valid UTF-8", b->lock_name);
    }
    AUTO_CLOSE int archive = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (archive < 0) {
        return build_file_fail(b, path);
    }
    return loss_explain(b, fresh_command_run(d, b, order, archive));
}

static struct status part_fetch(struct deployment *d, struct build *b, size_t index, int empty)
{
    const char *tree = parts_tree(b, index), *path = installer_archive(b, tree);
    const char *const words[] = {
        "tar",      "--create", "--format=gnu",
        "--file=-", "-C",       build_text(b, "%s%s", installer_work(b), strrchr(tree, '/')),
        "."};
    AUTO_CLOSE int archive = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (archive < 0) {
        return build_file_fail(b, path);
    }
    const struct builder_command command = {.arg = {words, countof(words)},
                                            .input = empty,
                                            .output = archive,
                                            .on_wait = layers_renew,
                                            .data = d};
    int code;
    TRY(builder_hold_run(&d->installer, &command, &code, b->msg));
    return code == 0 ? status_ok() : status_fail(b->msg, STATUS_FAILED, "tar failed");
}

/* All archives come before any is packed, since an idle installer ends. */
struct status installer_parts_fetch(struct deployment *d, struct build *b, enum package_set set)
{
    size_t i = 0;
    while (i < b->parts_count && !b->parts[i].missing) {
        i++;
    }
    if (i == b->parts_count) {
        return status_ok();
    }
    const char *order = order_make(d, b, set);
    AUTO_CLOSE int empty =
        open(build_text(b, "%s/empty", b->work), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (order == nullptr || empty < 0) {
        return build_file_fail(b, b->work);
    }
    struct status s = b->ecosystem->part_make != nullptr ? fresh_command_run(d, b, order, empty)
                                                         : command_run(d, b, order, empty);
    build_progress(b, "copying from the installer", 0);
    for (; i < b->parts_count && status_is_ok(s); i++) {
        s = b->parts[i].missing ? part_fetch(d, b, i, empty) : s;
    }
    meter_end();
    return loss_explain(b, s);
}
