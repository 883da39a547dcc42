#include "cli/packages/registry.h"

#include "cli/common/child.h"
#include "cli/image/meter.h"
#include "cli/image/work_folder.h"
#include "cli/packages/build.h"
#include "common/manifest/packages.h"
#include "common/store/digest.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ADVICE "on Debian: apt install skopeo"

/* As in Docker, a registry on this machine needs no TLS. NULL for any other registry. */
static const char *tls_option(struct build *b, const char *reference, const char *prefix)
{
    const char *host = reference + strlen(REGISTRY_SCHEME);
    const char *name = build_text(b, "%.*s", (int)strcspn(host, ":/"), host);
    const bool local = strcmp(name, "localhost") == 0 || strcmp(name, "127.0.0.1") == 0;
    return local && strchr(host, '/') != NULL ? build_text(b, "--%stls-verify=false", prefix)
                                              : NULL;
}

/* skopeo refuses a tag beside a digest. */
static const char *repository_of(struct build *b, const char *reference)
{
    const char *last = strrchr(reference, '/');
    return build_text(b, "%.*s", (int)((size_t)(last - reference) + strcspn(last, ":@")),
                      reference);
}

/* The digest of an image is that of its manifest. */
static struct status reference_pin(struct build *b, const char *reference, const char **out)
{
    const char *given = strchr(reference, '@');
    char hex[DIGEST_STRING_BYTES];
    if (given != NULL) {
        *out = build_text(b, "%s%s", repository_of(b, reference), given);
        return status_ok();
    }
    struct child c = {0};
    struct digest digest;
    struct status s =
        child_run(&c, WORDS("skopeo", "inspect", "--raw", reference, tls_option(b, reference, "")),
                  -1, b->msg);
    s = status_is_ok(s) ? digest_of(&(struct bytes){c.text.data, c.text.size}, 1, &digest) : s;
    child_close(&c);
    TRY(s);
    digest_format(&digest, hex);
    *out = build_text(b, "%s@sha256:%s", repository_of(b, reference), hex);
    return status_ok();
}

static struct status registry_inputs(struct build *b)
{
    build_input(b, b->named.items[0]);
    return status_ok();
}

/* A lock file can only add a digest to the reference. */
static struct status registry_lock_check(struct build *b)
{
    const struct words lines = build_lines(b, b->lock);
    const char *reference = b->named.items[0], *given = strchr(reference, '@');
    const char *head =
        build_text(b, "%s%s", repository_of(b, reference), given != NULL ? given : "@");
    return lines.count == 1 && strncmp(lines.items[0], head, strlen(head)) == 0
               ? status_ok()
               : status_fail(b->msg, STATUS_INVALID, "%s does not pin %s; delete the file",
                             b->lock_name, reference);
}

struct status registry_lock_make(struct build *b)
{
    const char *pinned = "";
    TRY(reference_pin(b, b->named.items[0], &pinned));
    b->lock = build_text(b, "%s\n", pinned);
    return status_ok();
}

static struct status registry_install(struct build *b)
{
    const char *reference = b->named.items[0];
    struct words command = {0};
    TRY(build_need_tool(b, "skopeo", ADVICE));
    TRY(b->lock == NULL ? registry_lock_make(b) : status_ok());
    const char *pinned = build_lines(b, b->lock).items[0];
    b->lock = build_text(b, "%s\n", pinned);
    WORDS_ADD(b, &command, "skopeo", "--override-os=linux", "--override-arch=amd64", "copy",
              "--retry-times=2", pinned, build_text(b, "dir:%s", b->tree),
              tls_option(b, reference, "src-"));
    return build_run(b, "skopeo", b->work, &command);
}

const struct ecosystem ecosystem_registry = {.name = "image",
                                             .tool = "skopeo",
                                             .lock_is_whole = true,
                                             .is_image = true,
                                             .inputs = registry_inputs,
                                             .lock_check = registry_lock_check,
                                             .install = registry_install};

struct status registry_image_build(const char *reference, struct image_built *out,
                                   struct errmsg *msg)
{
    TRY(status_prefix(msg, registry_reference_check(reference, msg), "the source"));
    struct project p = {.arena = {.bytes_max = SIZE_MAX / 2}, .folder = "."};
    struct build b = {.project = &p, .msg = msg};
    const char *tmp = getenv("TMPDIR");
    char *work =
        build_text(&b, "%s/skep-image.XXXXXX", tmp != NULL && tmp[0] == '/' ? tmp : "/tmp");
    struct status s = work_folder_make(work) ? status_ok() : build_file_fail(&b, work);
    if (status_is_ok(s)) {
        b.work = work;
        b.tree = build_text(&b, "%s/tree", work);
        words_add(&b, &b.named, reference);
        s = registry_install(&b);
        if (status_is_ok(s)) {
            (void)fprintf(stderr, "copied %s", b.lock);
            const struct image_recipe recipe = {
                .source = b.tree, .use = IMAGE_IMPORTED, .folder = work};
            meter_begin("image", "packing", 0);
            s = image_build_in(&recipe, out, msg);
            meter_end();
        }
        (void)work_folder_remove();
    }
    arena_close(&p.arena);
    return s;
}
