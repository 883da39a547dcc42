#include "agent/cell/common/secret_set.h"

#include "common/file.h"
#include "common/function/variable_set.h"
#include "common/mem.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    HEAD_BYTES = 12,
    ENTRY_BYTES_MAX = 12 + NAME_BYTES_MAX + MANIFEST_ENV_KEY_BYTES_MAX, /* without its value */
    TEXT_BYTES_MAX = HEAD_BYTES + MANIFEST_SECRETS_MAX * (ENTRY_BYTES_MAX + SECRET_BYTES_MAX),
};

static bool holds(struct bytes b, uint8_t byte)
{
    return b.size > 0 && memchr(b.data, byte, b.size) != nullptr;
}

struct status secret_set_add(struct secret_set *s, struct bytes name, struct bytes variable,
                             struct bytes value, struct errmsg *msg)
{
    const struct bytes mark = bytes_of(VARIABLE_SET_MARK, strlen(VARIABLE_SET_MARK));
    struct secret_entry e = {.is_set = bytes_equal(variable, mark), .value = value};
    variable.size = e.is_set ? 0 : variable.size;
    TRY(name_parse("secret name", (const char *)name.data, name.size, &e.name, msg));
    if (s->count == MANIFEST_SECRETS_MAX || variable.size >= sizeof e.variable ||
        value.size > (variable.size > 0 ? SECRET_VARIABLE_BYTES_MAX : SECRET_BYTES_MAX)) {
        return status_fail(msg, STATUS_LIMIT,
                           "secret %s is too large, or there are too many secrets", e.name.text);
    }
    if (variable.size > 0 && (holds(variable, '=') || holds(variable, 0) || holds(value, 0))) {
        return status_fail(msg, STATUS_INVALID,
                           "secret %s has an invalid environment variable name or value",
                           e.name.text);
    }
    if (variable.size > 0) {
        memcpy(e.variable, variable.data, variable.size);
    }
    s->entries[s->count++] = e;
    return status_ok();
}

/* All room is made at once: a buffer that grows leaves copies behind. */
static struct status encode(const struct secret_set *s, struct buffer *out)
{
    size_t size = HEAD_BYTES;
    for (size_t i = 0; i < s->count; i++) {
        size += ENTRY_BYTES_MAX + s->entries[i].value.size;
    }
    TRY(buffer_reserve(out, size));
    TRY(buffer_put_u64(out, s->index));
    TRY(buffer_put_u32(out, (uint32_t)s->count));
    for (size_t i = 0; i < s->count; i++) {
        const struct secret_entry *e = &s->entries[i];
        TRY(buffer_put_blob(out, bytes_of(e->name.text, strlen(e->name.text))));
        const char *variable = e->is_set ? VARIABLE_SET_MARK : e->variable;
        TRY(buffer_put_blob(out, bytes_of(variable, strlen(variable))));
        TRY(buffer_put_blob(out, e->value));
    }
    return status_ok();
}

static struct status memory_write(const struct buffer *text, int *fd, struct errmsg *msg)
{
    const int made = file_in_memory("skep-secrets", bytes_of(text->data, text->size));
    if (made < 0) {
        return status_fail(msg, STATUS_IO, "write the secrets to memory: %s", strerror(errno));
    }
    *fd = made;
    return status_ok();
}

struct status secret_set_memory(const struct secret_set *s, int *fd, struct errmsg *msg)
{
    struct buffer text = {};
    struct status status = encode(s, &text);
    status = status_is_ok(status) ? memory_write(&text, fd, msg) : status;
    secret_set_wipe(&text);
    return status;
}

struct status secret_set_decode(struct bytes text, struct secret_set *out, struct errmsg *msg)
{
    struct reader in = reader_of(text);
    struct secret_set s = {.index = reader_u64(&in)};
    for (uint32_t left = reader_u32(&in); left > 0 && !in.failed; left--) {
        const struct bytes name = reader_blob(&in, NAME_BYTES_MAX);
        const struct bytes variable = reader_blob(&in, MANIFEST_ENV_KEY_BYTES_MAX);
        const struct bytes value = reader_blob(&in, SECRET_BYTES_MAX);
        TRY(in.failed ? status_ok() : secret_set_add(&s, name, variable, value, msg));
    }
    if (in.failed || in.rest.size > 0) {
        return status_fail(msg, STATUS_CORRUPT, "the secrets are truncated or too long");
    }
    *out = s;
    return status_ok();
}

static struct status memory_read(int fd, int bytes_max, struct buffer *text, struct errmsg *msg)
{
    struct stat st;
    if (fstat(fd, &st) != 0 || st.st_size > bytes_max) {
        return status_fail(msg, STATUS_CORRUPT, "the secrets are not a file of at most %d bytes",
                           bytes_max);
    }
    TRY(buffer_reserve(text, (size_t)st.st_size + 1));
    ssize_t size = file_read_at(fd, text->data, (size_t)st.st_size, 0);
    if (size < 0) {
        return status_fail(msg, STATUS_IO, "read the secrets: %s", strerror(errno));
    }
    text->size = (size_t)size;
    return status_ok();
}

struct status secret_set_read(int fd, struct buffer *text, struct secret_set *out,
                              struct errmsg *msg)
{
    TRY(memory_read(fd, TEXT_BYTES_MAX, text, msg));
    return secret_set_decode(bytes_of(text->data, text->size), out, msg);
}

struct status secret_set_variables(const struct secret_set *s, struct buffer *out,
                                   struct errmsg *msg)
{
    size_t size = 1;
    for (size_t i = 0; i < s->count; i++) {
        size += s->entries[i].is_set ? s->entries[i].value.size + 1 : 0;
    }
    TRY(buffer_reserve(out, size));
    for (const struct secret_entry *e = s->entries; e < s->entries + s->count; e++) {
        if (e->is_set) {
            const struct status parsed =
                variable_set_parse(e->value, out->data + out->size, &size, msg);
            out->size += size;
            TRY(status_prefix(msg, parsed, "secret %s", e->name.text));
        }
    }
    return status_ok();
}

struct status secret_set_hide(const struct secret_set *s, struct logmask *m)
{
    for (size_t i = 0; i < s->count; i++) {
        TRY(logmask_add(m, s->entries[i].value));
    }
    logmask_pin(m);
    return status_ok();
}

struct status secret_mask_memory(const struct logmask *m, int *fd, struct errmsg *msg)
{
    struct buffer text = {};
    struct status status = logmask_save(m, &text);
    status = status_is_ok(status) ? memory_write(&text, fd, msg) : status;
    secret_set_wipe(&text);
    return status;
}

struct status secret_mask_read(int fd, struct logmask *m, struct errmsg *msg)
{
    struct buffer text = {};
    struct status status = memory_read(fd, LOGMASK_SAVED_BYTES_MAX, &text, msg);
    status = status_is_ok(status) ? logmask_load(m, bytes_of(text.data, text.size)) : status;
    secret_set_wipe(&text);
    return status;
}

void secret_set_wipe(struct buffer *text)
{
    if (text->data != nullptr) {
        mem_wipe(text->data, text->size);
    }
    buffer_close(text);
}
