#include "scheduler/placement/tags.h"

#include <string.h>

enum {
    HEAD_BYTES = 1 + sizeof(uint64_t),
    SHORT_BYTES_MAX = 128, /* of a name that is put together on the stack */
    /* Moving a mark costs a walk over all nodes, so it takes one of these two reasons. */
    MARK_IDLE_DECISIONS = 1 << 16,
    MARK_CARRIERS_FACTOR = 2,
};

struct tag_name {
    enum tag_sort sort;
    struct tag *key;
    const void *bytes;
    size_t size;
};

static void name_write(const struct tag_name *name, char *out)
{
    const uint64_t key = name->key == nullptr ? 0 : name->key->id;
    out[0] = (char)name->sort;
    memcpy(out + 1, &key, sizeof key);
    memcpy(out + HEAD_BYTES, name->bytes, name->size);
}

static struct tag *find(const struct tags *t, const struct tag_name *name)
{
    char room[SHORT_BYTES_MAX];
    const size_t size = HEAD_BYTES + name->size;
    char *bytes = size <= sizeof room ? room : mem_must(mem_alloc(size));
    struct tag *tag;
    name_write(name, bytes);
    HASH_FIND(hh, t->all, bytes, size, tag);
    if (bytes != room) {
        mem_free(bytes);
    }
    return tag;
}

static struct tag *hold(struct tags *t, const struct tag_name *name)
{
    struct tag *tag = find(t, name);
    if (tag == nullptr) {
        tag = mem_must(mem_zalloc(1, sizeof *tag + HEAD_BYTES + name->size + 1));
        tag->id = ++t->ids;
        tag->key = name->key;
        if (tag->key != nullptr) {
            tag->key->references++;
        }
        name_write(name, tag->bytes);
        HASH_ADD_KEYPTR(hh, t->all, tag->bytes, HEAD_BYTES + name->size, tag);
    }
    tag->references++;
    return tag;
}

struct tag *tags_hold(struct tags *t, enum tag_sort sort, const void *bytes, size_t size)
{
    return hold(t, &(struct tag_name){sort, nullptr, bytes, size});
}

struct tag *tags_hold_text(struct tags *t, enum tag_sort sort, const char *text)
{
    return tags_hold(t, sort, text, strlen(text));
}

struct tag *tags_hold_label(struct tags *t, const char *key, const char *value)
{
    struct tag *above = tags_hold_text(t, TAG_KEY, key);
    struct tag *label = hold(t, &(struct tag_name){TAG_LABEL, above, value, strlen(value)});
    tags_release(t, above);
    return label;
}

struct tag *tags_hold_new(struct tags *t, enum tag_sort sort)
{
    const uint64_t id = t->ids;
    return tags_hold(t, sort, &id, sizeof id);
}

void tags_release(struct tags *t, struct tag *tag)
{
    while (tag != nullptr && --tag->references == 0) {
        struct tag *key = tag->key;
        if (tag->mark != 0) {
            t->marked[__builtin_ctzll(tag->mark)] = nullptr;
        }
        CHECK(t->all != nullptr);
        HASH_DELETE(hh, t->all, tag);
        mem_free(tag->carriers);
        mem_free(tag);
        tag = key;
    }
}

struct tag *tags_find(const struct tags *t, enum tag_sort sort, const void *bytes, size_t size)
{
    return find(t, &(struct tag_name){sort, nullptr, bytes, size});
}

static void mark_set(struct tag *tag, uint64_t mark)
{
    for (size_t i = 0; i < tag->carriers_count; i++) {
        tag->carriers[i]->marks = (tag->carriers[i]->marks & ~tag->mark) | mark;
    }
    tag->mark = mark;
}

/* The mark that is missed the least; TAG_MARKS_MAX: all are of more use where they are. */
static size_t mark_spare(const struct tags *t, const struct tag *tag, uint64_t decision)
{
    size_t spare = TAG_MARKS_MAX, fewest = tag->carriers_count / MARK_CARRIERS_FACTOR;
    for (size_t i = 0; i < TAG_MARKS_MAX; i++) {
        if (t->marked[i] == nullptr || decision - t->mark_used[i] >= MARK_IDLE_DECISIONS) {
            return i;
        }
        if (t->mark_used[i] != decision && t->marked[i]->carriers_count < fewest) {
            fewest = t->marked[i]->carriers_count;
            spare = i;
        }
    }
    return spare;
}

bool tags_mark(struct tags *t, struct tag *tag, uint64_t decision)
{
    if (tag->mark != 0) {
        t->mark_used[__builtin_ctzll(tag->mark)] = decision;
        return false;
    }
    const size_t i = mark_spare(t, tag, decision);
    if (i == TAG_MARKS_MAX) {
        return false;
    }
    if (t->marked[i] != nullptr) {
        mark_set(t->marked[i], 0);
    }
    t->marked[i] = tag;
    t->mark_used[i] = decision;
    mark_set(tag, UINT64_C(1) << i);
    t->inverted = (t->inverted & ~tag->mark) | (tag->bytes[0] == TAG_TAKEN ? tag->mark : 0);
    return true;
}

void tag_keep(struct tag *tag)
{
    if (tag != nullptr) {
        tag->references++;
    }
}

const char *tag_text(const struct tag *tag)
{
    return tag->bytes + HEAD_BYTES;
}

/* Where the tag is, or belongs. */
static size_t position(const struct tag_set *s, const struct tag *tag)
{
    size_t low = 0, high = s->count;
    while (low < high) {
        const size_t middle = (low + high) / 2;
        if (s->entries[middle].id < tag->id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

bool tag_set_has(const struct tag_set *s, const struct tag *tag)
{
    if (tag->mark != 0 || tag->carriers_count == 0) {
        return (s->marks & tag->mark) != 0;
    }
    const size_t at = position(s, tag);
    return at < s->count && s->entries[at].tag == tag;
}

bool tag_set_add(struct tag_set *s, struct tag *tag)
{
    if (tag_set_has(s, tag)) {
        return false;
    }
    const size_t at = position(s, tag);
    s->entries = mem_must(mem_grow(s->entries, s->count, &s->capacity, sizeof *s->entries));
    memmove(s->entries + at + 1, s->entries + at, (s->count++ - at) * sizeof *s->entries);
    s->entries[at] = (struct tag_entry){tag->id, tag, tag->carriers_count};
    s->marks |= tag->mark;
    tag->carriers = mem_must(mem_grow(tag->carriers, tag->carriers_count, &tag->carriers_capacity,
                                      sizeof *tag->carriers));
    tag->carriers[tag->carriers_count++] = s;
    tag->references++;
    if (tag->key != nullptr && tag->carriers_count == 1) {
        DL_APPEND(tag->key->values, tag);
        tag->key->values_count++;
    }
    return true;
}

bool tag_set_remove(struct tag_set *s, struct tags *t, struct tag *tag)
{
    if (!tag_set_has(s, tag)) {
        return false;
    }
    const size_t at = position(s, tag), gap = s->entries[at].at;
    struct tag_set *last = tag->carriers[--tag->carriers_count];
    tag->carriers[gap] = last;
    last->entries[position(last, tag)].at = gap;
    memmove(s->entries + at, s->entries + at + 1, (--s->count - at) * sizeof *s->entries);
    s->marks &= ~tag->mark;
    if (tag->key != nullptr && tag->carriers_count == 0) {
        DL_DELETE(tag->key->values, tag);
        tag->key->values_count--;
    }
    tags_release(t, tag);
    return true;
}

void tag_set_close(struct tag_set *s, struct tags *t)
{
    while (s->count > 0) {
        (void)tag_set_remove(s, t, s->entries[s->count - 1].tag);
    }
    mem_free(s->entries);
    *s = (struct tag_set){};
}
