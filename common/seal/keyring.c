#include "common/seal/keyring.h"

#include "common/mem.h"

#include <pthread.h>
#include <sys/mman.h>
#include <unistd.h>

struct keyring_slot {
    uint32_t id;
    struct seal_key key;
};

/* The slots lie in pages of their own, so that no other memory is locked and left out of dumps with
 * them. Sorted by nothing: at most KEYRING_KEYS_MAX are walked. */
struct keyring {
    pthread_mutex_t lock;
    struct keyring_slot *slots;
    size_t slots_bytes;
    size_t count;
    bool locked;
};

struct keyring *keyring_new(void)
{
    struct keyring *k = mem_zalloc(1, sizeof *k);
    if (k == nullptr) {
        return nullptr;
    }
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    k->slots_bytes = (KEYRING_KEYS_MAX * sizeof *k->slots + page - 1) / page * page;
    void *at =
        mmap(nullptr, k->slots_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (at == MAP_FAILED || pthread_mutex_init(&k->lock, nullptr) != 0) {
        if (at != MAP_FAILED) {
            (void)munmap(at, k->slots_bytes);
        }
        mem_free(k);
        return nullptr;
    }
    k->slots = at;
    k->locked = mlock(k->slots, k->slots_bytes) == 0;
    (void)madvise(k->slots, k->slots_bytes, MADV_DONTDUMP);
    (void)madvise(k->slots, k->slots_bytes, MADV_WIPEONFORK);
    return k;
}

void keyring_free(struct keyring *k)
{
    if (k == nullptr) {
        return;
    }
    mem_wipe(k->slots, k->slots_bytes);
    (void)munmap(k->slots, k->slots_bytes);
    (void)pthread_mutex_destroy(&k->lock);
    mem_free(k);
}

static const struct keyring_slot *slot_find(const struct keyring *k, uint32_t id)
{
    for (size_t i = 0; i < k->count; i++) {
        if (k->slots[i].id == id) {
            return &k->slots[i];
        }
    }
    return nullptr;
}

/* The place of the oldest key but key 1. */
static struct keyring_slot *slot_oldest(struct keyring *k)
{
    struct keyring_slot *oldest = nullptr;
    for (size_t i = 0; i < k->count; i++) {
        struct keyring_slot *s = &k->slots[i];
        oldest = s->id != KEYRING_FIRST && (oldest == nullptr || s->id < oldest->id) ? s : oldest;
    }
    return oldest;
}

static struct status put_locked(struct keyring *k, uint32_t id, const struct seal_key *key)
{
    const struct keyring_slot *known = slot_find(k, id);
    if (known != nullptr) {
        return status_of(seal_key_equal(&known->key, key) ? STATUS_OK : STATUS_CONFLICT);
    }
    struct keyring_slot *at = k->count < KEYRING_KEYS_MAX ? &k->slots[k->count++] : slot_oldest(k);
    *at = (struct keyring_slot){.id = id, .key = *key};
    return status_ok();
}

struct status keyring_put(struct keyring *k, uint32_t id, const struct seal_key *key)
{
    if (id == 0) {
        return status_of(STATUS_INVALID);
    }
    (void)pthread_mutex_lock(&k->lock);
    struct status s = put_locked(k, id, key);
    (void)pthread_mutex_unlock(&k->lock);
    return s;
}

struct status keyring_find(struct keyring *k, uint32_t id, struct seal_key *out)
{
    (void)pthread_mutex_lock(&k->lock);
    const struct keyring_slot *found = slot_find(k, id);
    if (found != nullptr) {
        *out = found->key;
    }
    (void)pthread_mutex_unlock(&k->lock);
    return status_of(found != nullptr ? STATUS_OK : STATUS_NOT_FOUND);
}

uint32_t keyring_current(struct keyring *k)
{
    uint32_t current = 0;
    (void)pthread_mutex_lock(&k->lock);
    for (size_t i = 0; i < k->count; i++) {
        current = k->slots[i].id > current ? k->slots[i].id : current;
    }
    (void)pthread_mutex_unlock(&k->lock);
    return current;
}

uint32_t keyring_next(struct keyring *k, uint32_t id)
{
    uint32_t next = 0;
    (void)pthread_mutex_lock(&k->lock);
    for (size_t i = 0; i < k->count; i++) {
        uint32_t at = k->slots[i].id;
        next = at > id && (next == 0 || at < next) ? at : next;
    }
    (void)pthread_mutex_unlock(&k->lock);
    return next;
}

bool keyring_locked(const struct keyring *k)
{
    return k->locked;
}
