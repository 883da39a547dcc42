#include "agent/snapshot/store/key.h"

#include "common/check.h"
#include "common/json_buffer.h"

#include <jansson.h>
#include <openssl/evp.h>
#include <stdcountof.h>
#include <string.h>

struct snapshot_key_part {
    const char *name;
    const char *label;
    const char *was;
    const char *is;
    size_t offset;
};

static const struct snapshot_key_part parts[] = {
#define PART_ROW(name, label, was, is) {#name, label, was, is, offsetof(struct snapshot_key, name)},
    SNAPSHOT_KEY_PARTS(PART_ROW)
#undef PART_ROW
};
enum { PARTS_COUNT = countof(parts) };

/* A text as JSON takes six bytes for one at most ("\u0001"), and its name. */
static_assert((int)PARTS_COUNT * (6 * (int)SNAPSHOT_KEY_PART_BYTES + 32) <
                  (int)SNAPSHOT_KEY_JSON_BYTES_MAX,
              "every key can be written");

static const char *text_of(const struct snapshot_key *key, const struct snapshot_key_part *p)
{
    return (const char *)key + p->offset;
}

/* ---- JSON ---- */

static struct status object_make(const struct snapshot_key *key, json_t *object, struct errmsg *msg)
{
    for (size_t i = 0; i < PARTS_COUNT; i++) {
        const char *text = text_of(key, &parts[i]);
        size_t size = strnlen(text, SNAPSHOT_KEY_PART_BYTES);
        CHECK(size < SNAPSHOT_KEY_PART_BYTES);
        json_t *value = json_stringn(text, size);
        if (value == nullptr) {
            return status_fail(msg, STATUS_INVALID, "snapshot key: %s: not UTF-8", parts[i].name);
        }
        if (json_object_set_new(object, parts[i].name, value) != 0) {
            return status_fail(msg, STATUS_NOMEM, "snapshot key: out of memory");
        }
    }
    return status_ok();
}

struct status snapshot_key_encode(const struct snapshot_key *key, struct buffer *out,
                                  struct errmsg *msg)
{
    json_t *object = json_object();
    struct status s = object != nullptr
                          ? object_make(key, object, msg)
                          : status_fail(msg, STATUS_NOMEM, "snapshot key: out of memory");
    /* jansson keeps the order in which parts were set. */
    if (status_is_ok(s) && !status_is_ok(buffer_append_json(out, object, JSON_COMPACT))) {
        s = status_fail(msg, STATUS_NOMEM, "snapshot key: out of memory");
    }
    json_decref(object);
    return s;
}

static struct status object_read(json_t *object, struct snapshot_key *key, struct errmsg *msg)
{
    for (size_t i = 0; i < PARTS_COUNT; i++) {
        const json_t *value = json_object_get(object, parts[i].name);
        if (!json_is_string(value)) {
            return status_fail(msg, STATUS_INVALID, "snapshot key: %s: %s", parts[i].name,
                               value == nullptr ? "missing" : "not a string");
        }
        size_t size = json_string_length(value);
        if (size >= SNAPSHOT_KEY_PART_BYTES) {
            return status_fail(msg, STATUS_INVALID, "snapshot key: %s: over %d bytes",
                               parts[i].name, SNAPSHOT_KEY_PART_BYTES - 1);
        }
        memcpy((char *)key + parts[i].offset, json_string_value(value), size + 1);
    }
    /* A part that this build does not know may be the one that matters. */
    return json_object_size(object) == PARTS_COUNT
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "snapshot key: unknown part");
}

struct status snapshot_key_decode(struct bytes json, struct snapshot_key *out, struct errmsg *msg)
{
    if (json.size > SNAPSHOT_KEY_JSON_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "snapshot key: over %d bytes",
                           SNAPSHOT_KEY_JSON_BYTES_MAX);
    }
    json_error_t error;
    json_t *object = json_loadb((const char *)json.data, json.size, JSON_REJECT_DUPLICATES, &error);
    if (!json_is_object(object)) {
        json_decref(object);
        return status_fail(msg, STATUS_INVALID, "snapshot key: not a JSON object%s%s",
                           object == nullptr ? ": " : "", object == nullptr ? error.text : "");
    }
    struct snapshot_key key = {};
    struct status s = object_read(object, &key, msg);
    json_decref(object);
    if (status_is_ok(s)) {
        *out = key;
    }
    return s;
}

struct status snapshot_key_digest(const struct snapshot_key *key, struct digest *out,
                                  struct errmsg *msg)
{
    struct buffer json = {};
    struct status s = snapshot_key_encode(key, &json, msg);
    if (status_is_ok(s)) {
        struct digest d;
        if (EVP_Digest(json.data, json.size, d.v, nullptr, EVP_sha256(), nullptr) == 1) {
            *out = d;
        } else {
            s = status_fail(msg, STATUS_NOMEM, "snapshot key: out of memory");
        }
    }
    buffer_close(&json);
    return s;
}

/* ---- Differences ---- */

/* What people read of a part: 12 characters say enough of a digest. */
static int shown_bytes(const char *text)
{
    enum { DIGEST_SHOWN = 12 };
    size_t size = strlen(text);
    bool digest = size == DIGEST_STRING_BYTES - 1 && strspn(text, "0123456789abcdef") == size;
    return digest ? DIGEST_SHOWN : (int)size;
}

bool snapshot_key_differs(const struct snapshot_key *made, const struct snapshot_key *now,
                          struct errmsg *msg)
{
    for (size_t i = 0; i < PARTS_COUNT; i++) {
        const struct snapshot_key_part *p = &parts[i];
        const char *was = text_of(made, p);
        const char *is = text_of(now, p);
        if (strcmp(was, is) == 0) {
            continue;
        }
        was = was[0] != '\0' ? was : "none";
        is = is[0] != '\0' ? is : "none";
        int was_bytes = shown_bytes(was);
        int is_bytes = shown_bytes(is);
        status_ignore(status_fail(msg, STATUS_CONFLICT, "%s: %s %.*s and %s %.*s", p->label, p->was,
                                  was_bytes, was, p->is, is_bytes, is));
        return true;
    }
    return false;
}
