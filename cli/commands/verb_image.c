/* skep image import: converts the source to one erofs file, and uploads it. */
#include "cli/common/cli.h"
#include "cli/deploy/image_upload.h"
#include "cli/image/meter.h"

#include "cli/common/target_architecture.h"
#include "cli/packages/registry.h"
#include "common/function/layer_kind.h"
#include "common/manifest/packages.h"

#include <inttypes.h>
#include <jansson.h>
#include <string.h>

static void report(const struct image_upload *im)
{
    char digest[DIGEST_STRING_BYTES], name[2 * NAME_BYTES_MAX + 2];
    digest_format(&im->image->digest, digest);
    (void)snprintf(name, sizeof name, "%s%s%s", im->space, im->space[0] != '\0' ? "/" : "",
                   im->name);
    if (im->image->skipped > 0) {
        (void)fprintf(stderr, "left out %" PRIu64 " device nodes, pipes and sockets\n",
                      im->image->skipped);
    }
    image_built_warn(im->image);
    if (im->cli->json) {
        (void)output_json(stdout,
                          json_pack("{sssssIsIsI}", "name", name, "digest", digest, "bytes",
                                    (json_int_t)im->image->bytes, "entries",
                                    (json_int_t)im->image->entries, "uploaded_chunks",
                                    (json_int_t)im->counts.sent),
                          0);
    } else {
        (void)printf("%s@sha256:%s: %" PRIu64 " entries, %" PRIu64 " bytes, %" PRIu32
                     " chunks uploaded\n",
                     name, digest, im->image->entries, im->image->bytes, im->counts.sent);
    }
}

/* A leader of an earlier build would overlook the namespace, and share the image with all. */
static int send_image(struct image_upload *im)
{
    struct errmsg msg;
    int code = CLI_DONE;
    if (!cli_leader_find(im->client, CLIENT_REQUEST_MS, &code)) {
        return code;
    }
    if (im->space[0] != '\0' && client_leader_reads(im->client) < LAYERS_VERSION) {
        return cli_fail(status_fail(&msg, STATUS_UNSUPPORTED,
                                    "an image of a namespace needs cluster version %d: upgrade "
                                    "the schedulers first",
                                    LAYERS_VERSION),
                        msg.text);
    }
    meter_begin("image", "uploading", im->image->bytes);
    const bool sent = image_upload_run(im, &code);
    meter_end();
    if (sent) {
        report(im);
    } else if (code == CLI_DENIED && im->space[0] == '\0') {
        (void)fprintf(stderr,
                      "with function.deploy in a namespace, you can import the image for that "
                      "namespace alone: skep image import NAMESPACE/%s SOURCE\n",
                      im->name);
    }
    return code;
}

static struct status name_take(const struct cli *cli, struct image_ref *ref, struct errmsg *msg)
{
    TRY(image_ref_parse(cli->args[0], ref, msg));
    if (ref->pinned) {
        return status_fail(msg, STATUS_INVALID,
                           "an image's digest comes from its content: give NAME");
    }
    return ref->space.text[0] != '\0' && layer_name_is(ref->name.text)
               ? status_fail(msg, STATUS_INVALID,
                             "names that begin with " LAYER_NAME_PREFIX " are reserved for layers")
               : status_ok();
}

static int source_fail(struct status s, const struct errmsg *msg)
{
    const int code = cli_fail(s, msg->text);
    return code == CLI_DENIED ? CLI_FAILED : code;
}

/* A download needs the cluster first, to check for space. */
static int import_run(struct image_upload *im, struct image_built *image)
{
    const char *source = im->cli->args[1];
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    struct status s;
    if (registry_reference_is(source)) {
        im->client = cli_connect(im->cli, &code);
        if (im->client == NULL) {
            return code;
        }
        im->architecture = target_architecture_ask(im->client);
        s = registry_image_build(source, im, image, &msg);
    } else {
        im->architecture = target_architecture_try(im->cli);
        s = image_build(source, IMAGE_IMPORTED, im->architecture, image, &msg);
    }
    if (!status_is_ok(s)) {
        return source_fail(s, &msg);
    }
    if (im->client == NULL) {
        im->client = cli_connect(im->cli, &code);
    }
    return im->client != NULL ? send_image(im) : code;
}

int verb_image_import(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct image_ref ref;
    const struct status s = name_take(cli, &ref, &msg);
    if (!status_is_ok(s)) {
        return source_fail(s, &msg);
    }
    struct image_built image = {.fd = -1};
    struct image_upload im = {
        .cli = cli, .image = &image, .space = ref.space.text, .name = ref.name.text};
    const int code = import_run(&im, &image);
    if (im.client != NULL) {
        client_close(im.client);
    }
    image_built_close(&image);
    return code;
}
