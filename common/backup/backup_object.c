/* Lists and names of the objects that backups share. */
#include "common/backup/backup.h"
#include "common/hex.h"
#include "common/mem.h"

#include <endian.h>
#include <string.h>

enum { RUN_AT = 2 * BACKUP_OBJECT_ID_BYTES + 1, DIGEST_AT = RUN_AT + 2 * sizeof(uint64_t) + 1 };

struct status backup_objects_add(struct backup_objects *l, const struct backup_object *o)
{
    struct backup_object *items = mem_grow(l->items, l->count, &l->capacity, sizeof *items);
    if (items == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    l->items = items;
    l->items[l->count++] = *o;
    return status_ok();
}

void backup_objects_close(struct backup_objects *l)
{
    mem_free(l->items);
    *l = (struct backup_objects){.count = 0};
}

void backup_object_name(const struct backup_object *o, char out[BACKUP_OBJECT_NAME_BYTES])
{
    const uint64_t run = htobe64(o->run);
    hex_format(bytes_of(o->id, sizeof o->id), out);
    hex_format(bytes_of(&run, sizeof run), out + RUN_AT);
    digest_format(&o->digest, out + DIGEST_AT);
    out[RUN_AT - 1] = out[DIGEST_AT - 1] = '-';
}

bool backup_object_parse(const char *name, struct backup_object *out)
{
    struct backup_object o = {.bytes = 0};
    if (strlen(name) != BACKUP_OBJECT_NAME_BYTES - 1 || name[RUN_AT - 1] != '-' ||
        name[DIGEST_AT - 1] != '-' || !hex_parse(name, o.id, sizeof o.id, nullptr) ||
        !hex_parse(name + RUN_AT, (uint8_t *)&o.run, sizeof o.run, nullptr) ||
        !hex_parse(name + DIGEST_AT, o.digest.v, DIGEST_BYTES, nullptr)) {
        return false;
    }
    o.run = be64toh(o.run);
    *out = o;
    return true;
}
