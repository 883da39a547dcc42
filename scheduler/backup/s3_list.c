/* No XML parser: of this answer we want a few elements that hold plain text, and keys are only
 * taken when they are exactly what we name our own files. */
#include "scheduler/backup/s3.h"

#include <stdio.h>
#include <string.h>

static const char *find(struct bytes in, const char *text)
{
    return in.size == 0 ? nullptr : memmem(in.data, in.size, text, strlen(text));
}

static struct bytes from(struct bytes in, const char *at)
{
    size_t skipped = (size_t)(at - (const char *)in.data);
    return bytes_of(at, in.size - skipped);
}

bool s3_element_find(struct bytes in, const char *name, struct bytes *out)
{
    char open[64], close[64];
    (void)snprintf(open, sizeof open, "<%s>", name);
    (void)snprintf(close, sizeof close, "</%s>", name);
    const char *begin = find(in, open);
    if (begin == nullptr) {
        return false;
    }
    struct bytes rest = from(in, begin + strlen(open));
    const char *end = find(rest, close);
    if (end == nullptr) {
        return false;
    }
    *out = bytes_of(rest.data, (size_t)(end - (const char *)rest.data));
    return true;
}

void s3_element(struct bytes answer, const char *name, char *out, size_t out_size)
{
    struct bytes text = bytes_of("", 0);
    (void)s3_element_find(answer, name, &text);
    (void)snprintf(out, out_size, "%.*s", (int)(text.size < out_size ? text.size : out_size - 1),
                   (const char *)text.data);
}

static uint64_t number(struct bytes text)
{
    uint64_t n = 0;
    for (size_t i = 0; i < text.size && i < 18 && text.data[i] >= '0' && text.data[i] <= '9'; i++) {
        n = n * 10 + (uint64_t)(text.data[i] - '0');
    }
    return n;
}

static struct status object_take(struct bytes object, const char *prefix, struct target_visitor v)
{
    struct bytes key, size = bytes_of(nullptr, 0);
    size_t head = strlen(prefix);
    char name[TARGET_PATH_BYTES];
    if (!s3_element_find(object, "Key", &key) || key.size < head ||
        (head > 0 && memcmp(key.data, prefix, head) != 0) || key.size - head >= sizeof name ||
        memchr(key.data, '\0', key.size) != nullptr) {
        return status_ok();
    }
    (void)s3_element_find(object, "Size", &size);
    (void)snprintf(name, sizeof name, "%.*s", (int)(key.size - head),
                   (const char *)key.data + head);
    return v.visit(v.data, name, number(size));
}

struct status s3_list_parse(struct bytes answer, const char *prefix, struct target_visitor v,
                            char token[S3_TOKEN_BYTES_MAX], struct errmsg *msg)
{
    token[0] = '\0';
    if (find(answer, "<ListBucketResult") == nullptr) {
        return status_fail(msg, STATUS_CORRUPT, "the response is not a bucket listing");
    }
    struct bytes truncated, next;
    if (s3_element_find(answer, "IsTruncated", &truncated) && truncated.size == 4 &&
        memcmp(truncated.data, "true", 4) == 0) {
        if (!s3_element_find(answer, "NextContinuationToken", &next) || next.size == 0 ||
            next.size >= S3_TOKEN_BYTES_MAX || memchr(next.data, '\0', next.size) != nullptr) {
            return status_fail(msg, STATUS_CORRUPT,
                               "the bucket listing is truncated but has no continuation token");
        }
        memcpy(token, next.data, next.size);
        token[next.size] = '\0';
    }
    struct bytes rest = answer, object;
    while (s3_element_find(rest, "Contents", &object)) {
        struct status s = object_take(object, prefix, v);
        if (!status_is_ok(s)) {
            return status_fail(msg, s.code, "too many backups in the bucket");
        }
        rest = from(rest, (const char *)object.data + object.size);
    }
    return status_ok();
}
