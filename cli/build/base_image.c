#include "cli/build/base_image.h"

#include "cli/build/driver.h"
#include "cli/common/builder_files.h"
#include "cli/common/programs.h"
#include "cli/deploy/layer_upload.h"
#include "cli/packages/installer.h"
#include "cli/packages/layer_cache.h"
#include "common/cleanup.h"
#include "common/function/image_ref.h"
#include "common/manifest/build_keys.h"
#include "common/mem.h"
#include "common/net/tls.h"

#include <fcntl.h>
#include <stdcountof.h>
#include <string.h>

#define LAYER_NAME LAYER_NAME_PREFIX "base"
#define PATH_VARIABLE "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

enum { EXIT_DISK_TOO_SMALL = 28, EXIT_NO_TOOL = 69 }; /* of base_fetch.sh */
enum { INSTALLER_WAIT_MS = 2 * 60 * 1000, DOWNLOADS_MAX = 64 };

/* The keys of build steps include the image's digest, so its kind must not change. */
static const struct ecosystem ecosystem_base = {
    .name = "base", .lock_is_whole = true, .named_by_file = true};

/* The extracted packages of one release. */
struct extraction {
    struct deployment *deployment;
    const char *suite;
    uint64_t wait_ms;
    struct name space;
    struct build build;
    struct deployment_layer layer;
};

/* The leader refuses the cell to an author who must use gVisor. */
static struct status hold_open(struct extraction *x, unsigned size, struct builder_hold *hold)
{
    struct build *b = &x->build;
    struct status s = status_of(STATUS_DENIED);
    for (unsigned kind = BUILDER_INSTALL; builder_installs(kind) && s.code == STATUS_DENIED;
         kind++) {
        const char *function =
            build_text(b, "%s/%s%s", x->space.text, builder_name(kind), builder_step_suffix(size));
        s = builder_hold_open(hold, x->deployment->client, qname_strip_default(function),
                              x->wait_ms, b->msg);
    }
    return s;
}

static struct status archive_fetch(struct extraction *x)
{
    struct build *b = &x->build;
    const char *const words[] = {"sh",         "-c",     program_base_fetch,
                                 "base_fetch", x->suite, BUILDER_SCRATCH};
    AUTO_CLOSE int empty = open("/dev/null", O_RDONLY | O_CLOEXEC);
    AUTO_CLOSE int archive =
        open(installer_archive(b, b->tree), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    TRY(empty >= 0 && archive >= 0 ? status_ok() : build_file_fail(b, b->work));
    struct tool_output errors;
    const struct builder_command command = {.arg = {words, countof(words)},
                                            .env = x->deployment->variables,
                                            .input = empty,
                                            .output = archive,
                                            .errors = &errors};
    int code = EXIT_DISK_TOO_SMALL;
    builder_hold_close(&x->deployment->installer);
    for (unsigned size = 0; size < BUILDER_STEPS && code == EXIT_DISK_TOO_SMALL; size++) {
        struct builder_hold hold;
        TRY(hold_open(x, size, &hold));
        tool_output_begin(&errors, TOOL_OF_SKEP, "base image", "downloading");
        const struct status s = builder_hold_run(&hold, &command, &code, b->msg);
        const bool repeats = code == EXIT_DISK_TOO_SMALL && size + 1 < BUILDER_STEPS;
        tool_output_end(&errors, !status_is_ok(s) || (code != 0 && !repeats));
        builder_hold_close(&hold);
        TRY(s);
    }
    const char *why = code == EXIT_DISK_TOO_SMALL ? "it needs a disk of 1Gi; raise builder.disk"
                      : code == EXIT_NO_TOOL
                          ? "the builder's node cannot get mmdebstrap and debian-archive-keyring; "
                            "install them there, or name another image"
                          : "the download failed; the setting builder.egress must allow a Debian "
                            "mirror, which the variable DEBIAN_MIRROR can name";
    return code == 0 ? status_ok() : status_fail(b->msg, STATUS_FAILED, "%s", why);
}

static struct status layer_make(struct extraction *x)
{
    struct build *b = &x->build;
    if (builder_own() == BUILDER_DEPLOY) {
        builder_rerun(x->space.text, BUILDER_BUILD);
    }
    (void)fprintf(stderr, "base image: downloading Debian %s for namespace %s\n", x->suite,
                  x->space.text);
    TRY(layer_cache_begin(b));
    struct status s = archive_fetch(x);
    s = status_is_ok(s) ? installer_unpack(b) : s;
    s = status_is_ok(s) ? layer_cache_put(b, &x->layer, "", true) : s;
    layer_cache_end();
    TRY(s);
    return layer_cache_find(b, &x->layer) ? status_ok() : build_file_fail(b, "the layer cache");
}

static bool stored_find(struct extraction *x)
{
    char key[DIGEST_STRING_BYTES];
    struct arena a = {};
    digest_format(&x->layer.key, key);
    const struct record *row = deployment_image_find(
        x->deployment,
        build_text(&x->build, "%s/" LAYER_NAME BUILD_KEY_MARK "%s", x->space.text, key), &a);
    x->layer.stored =
        row != nullptr && !record_is(row, "incomplete", "true") &&
        status_is_ok(digest_parse(record_value(row, "digest"), &x->layer.digest, nullptr));
    arena_close(&a);
    return x->layer.stored;
}

/* A base has the mirrors and certificates that its cluster and its deployer chose, so this machine
 * keeps a copy for each cluster and namespace. */
static struct status local_get(struct extraction *x)
{
    static struct digest downloaded[DOWNLOADS_MAX]; /* by this command */
    static size_t count;
    const struct client *client = x->deployment->client;
    const char *ca = client_identity(client).ca_pem;
    struct build *b = &x->build;
    b->lock = build_text(b, "%s %s %s", x->suite, x->space.text,
                         ca != nullptr ? ca : client_server(client));
    TRY(layer_cache_key(b, false, &x->layer.key));
    bool usable = x->deployment->cli->options.rebuild == 0;
    for (size_t i = 0; i < DOWNLOADS_MAX; i++) {
        usable = usable || digest_compare(&downloaded[i], &x->layer.key) == 0;
    }
    if (!usable || !layer_cache_find(b, &x->layer)) {
        TRY(layer_make(x));
        downloaded[count++ % DOWNLOADS_MAX] = x->layer.key;
    }
    return status_ok();
}

/* The namespace comes before this machine's cache, since someone else may have refreshed the base.
 * With --plan, the digest stays zero unless the namespace has the layer. */
static struct status layer_get(struct step_planning *p, struct extraction *x)
{
    const struct options *o = &x->deployment->cli->options;
    TRY(layer_cache_key(&x->build, false, &x->layer.key));
    if ((o->rebuild == 0 && stored_find(x)) || o->plan != 0) {
        return status_ok();
    }
    const struct digest key = x->layer.key;
    TRY(driver_check(p));
    TRY(local_get(x));
    x->layer.key = key;
    x->layer.built = true;
    return status_ok();
}

static struct status extraction_get(struct step_planning *p, struct extraction *x,
                                    const struct image_spec **out)
{
    int code;
    char *pin = mem_must(arena_alloc(p->arena, IMAGE_REF_BYTES));
    TRY(layer_get(p, x));
    if (digest_is_zero(&x->layer.digest)) {
        static const struct image_spec planned = {.name = LAYER_NAME, .space = "", .workdir = ""};
        *out = &planned;
        return status_ok();
    }
    image_ref_format(LAYER_NAME, &x->layer.digest, pin);
    x->layer.pin = pin;
    return x->layer.stored || layer_upload_one(p->deployment, &x->layer, &code)
               ? step_image_resolve(p, pin, out)
               : status_fail(p->msg, STATUS_FAILED, "the upload failed");
}

struct status base_image_get(struct step_planning *p, const char *name,
                             const struct image_spec **out)
{
    static const char *const command[] = {"/bin/sh", "-c", program_base_configure};
    static const char *const variables[] = {PATH_VARIABLE};
    static struct text image_variables[] = {{PATH_VARIABLE}, {"LANG=C.UTF-8"}};
    static struct image_run run = {.user = "", .user_error = "", .home = ""};
    TRY(status_prefix(p->msg, build_keys_from_check(name, p->msg), "%s", name));
    const char *suite = base_release_find(name)->suite;
    struct project project = {.arena = {.bytes_max = SIZE_MAX / 2}, .folder = "/"};
    struct extraction x = {
        .deployment = p->deployment,
        .suite = suite,
        .wait_ms = p->wait_ms != 0 ? p->wait_ms : INSTALLER_WAIT_MS,
        .build = {.project = &project, .ecosystem = &ecosystem_base, .msg = p->msg, .lock = suite},
        .layer = {.kind = ecosystem_base.name, .name = LAYER_NAME}};
    const struct step configure = {.kind = STEP_RUN,
                                   .where = name,
                                   .text = "configure the base image",
                                   .arg = {command, countof(command)},
                                   .env = {variables, 1},
                                   .offline = true};
    struct stage stage = {.where = name, .steps = &configure, .steps_count = 1};
    qname_namespace(p->deployment->spec.name, &x.space);
    const struct status s = extraction_get(p, &x, &stage.image);
    arena_close(&project.arena);
    TRY(status_prefix(p->msg, s, "%s", name));
    const struct step_list list = {
        &stage,
        {.env = image_variables, .env_count = 2, .workdir = "", .run = &run, .run_count = 1}};
    return driver_build(p, &list, out);
}
