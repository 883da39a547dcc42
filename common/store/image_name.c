#include "common/store/image_name.h"

#include "common/check.h"
#include "common/store/digest.h"

#include <openssl/evp.h>

#define TEXT_START "skep layer 1\n"

static struct status text_write(const struct image_lists *l, struct buffer *text)
{
    TRY(buffer_append(text, TEXT_START, sizeof TEXT_START - 1));
    TRY(buffer_put_u64(text, l->bytes));
    TRY(buffer_put_u32(text, l->content_chunks));
    return buffer_append(text, l->digests.data, l->digests.size);
}

static struct status name_of_lists(const struct image_lists *l, struct digest *out)
{
    struct buffer text = {};
    const bool hashed =
        status_is_ok(text_write(l, &text)) &&
        EVP_Digest(text.data, text.size, out->v, nullptr, EVP_sha512_256(), nullptr) == 1;
    buffer_close(&text);
    return status_of(hashed ? STATUS_OK : STATUS_NOMEM);
}

static struct status lists_hash(const struct image_map *m, struct buffer *list, struct digest *out)
{
    for (uint32_t i = 0; i < image_map_lists(m); i++) {
        TRY(image_map_list(m, i, list));
        TRY(digest_of(&(struct bytes){list->data, list->size}, 1, &out[i]));
    }
    return status_ok();
}

struct status image_name_of_map(const struct image_map *m, struct digest *out)
{
    CHECK(m->by_content && image_map_lists(m) <= IMAGE_CONTENT_LISTS_MAX);
    struct digest digests[IMAGE_CONTENT_LISTS_MAX];
    struct buffer list = {};
    const struct status s = lists_hash(m, &list, digests);
    buffer_close(&list);
    TRY(s);
    const struct image_lists lists = {
        .bytes = m->bytes,
        .content_chunks = m->count,
        .digests = bytes_of(digests, (size_t)image_map_lists(m) * DIGEST_BYTES)};
    return name_of_lists(&lists, out);
}

bool image_name_is_of_lists(const struct digest *digest, const struct image_lists *l)
{
    struct digest name;
    return l->content_chunks > 0 && status_is_ok(name_of_lists(l, &name)) &&
           digest_compare(&name, digest) == 0;
}
