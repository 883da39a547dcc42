/* One layer and its configuration, as an OCI layout and as `docker save` writes it. */
#include "common/check.h"
#include "tests/fuzz/archives/archive_maker.h"
#include "tests/lib/fuzz_seeds.h"

#include <string.h>

static const uint8_t layer[] = {
    0,           PACKING_GZIP,                      /* a blob */
    KIND_FOLDER, 0xed,         1, 1, 0, 0, 0,       /* a */
    KIND_FILE,   0xa4,         1, 3, 0, 3, 1, 0, 3, /* a/b */
    KIND_LINK,   0xff,         1, 1, 2, 1, 1, 0,    /* c -> b */
    KIND_END,
};

static void put_text(struct buffer *out, const uint8_t *head, size_t size, const char *text)
{
    CHECK(status_is_ok(buffer_append(out, head, size)));
    CHECK(status_is_ok(buffer_put_u16(out, (uint16_t)strlen(text))));
    CHECK(status_is_ok(buffer_append(out, text, strlen(text))));
}

#define BLOB(out, text) put_text(out, (const uint8_t[]){1}, 1, text)
#define NAMED(out, name, text) put_text(out, (const uint8_t[]){2, name}, 2, text)

static const char config[] =
    "{\"architecture\":\"amd64\",\"os\":\"linux\",\"config\":{\"Env\":[\"A=b\"],\"WorkingDir\":\"/"
    "a\","
    "\"Entrypoint\":[\"/a/b\"],\"Cmd\":[\"x\"]},\"rootfs\":{\"type\":\"layers\",\"diff_ids\":"
    "[\"sha256:%0\"]}}";

static const char manifest[] =
    "{\"schemaVersion\":2,\"mediaType\":\"application/vnd.oci.image.manifest.v1+json\",\"config\":"
    "{\"mediaType\":\"application/"
    "vnd.oci.image.config.v1+json\",\"digest\":\"sha256:@1\",\"size\":#1},"
    "\"layers\":[{\"mediaType\":\"application/"
    "vnd.oci.image.layer.v1.tar+gzip\",\"digest\":\"sha256:@0\","
    "\"size\":#0}]}";

static const char index_json[] = "{\"schemaVersion\":2,\"manifests\":[{\"mediaType\":\"application/"
                                 "vnd.oci.image.manifest.v1+json\","
                                 "\"digest\":\"sha256:@2\",\"size\":#2,\"platform\":{"
                                 "\"architecture\":\"amd64\",\"os\":\"linux\"}}]}";

static const char docker[] =
    "[{\"Config\":\"blobs/sha256/@1\",\"RepoTags\":[\"a:1\"],\"Layers\":[\"blobs/sha256/@0\"]}]";

void seeds_make(void)
{
    enum { OCI_LAYOUT, INDEX, MANIFEST };
    struct buffer out = {};
    CHECK(status_is_ok(buffer_append(&out, layer, sizeof layer)));
    BLOB(&out, config);
    size_t common = out.size;
    BLOB(&out, manifest);
    NAMED(&out, OCI_LAYOUT, "{\"imageLayoutVersion\":\"1.0.0\"}");
    NAMED(&out, INDEX, index_json);
    seed_put("oci", bytes_of(out.data, out.size));
    out.size = common;
    NAMED(&out, MANIFEST, docker);
    seed_put("docker", bytes_of(out.data, out.size));
    buffer_close(&out);
}
