#include "agent/instance/attempt_file.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

/* The second kind has the slots' terms behind them. */
constexpr uint32_t ATTEMPT_FILE_MAGIC_1 = 0x736b6966;
constexpr uint32_t ATTEMPT_FILE_MAGIC = 0x736b6967;
enum { SLOT_BITS = 16 };
/* The runner's features are the top byte of the generation, which no token contains. So agents that
 * know no features can still adopt the file. */
enum { FEATURES_SHIFT = 56 };

struct attempt_file_content {
    uint32_t magic;
    uint32_t slots;
    uint64_t generation;
    uint32_t ready;      /* concurrency, 0: not ready */
    uint32_t version;    /* of the runner's protocol; 0 in older files */
    uint64_t startup_us; /* that it took; that it may take while it is not ready */
    struct attempt_slot slot[];
};

static size_t slots_bytes(uint32_t slots)
{
    return sizeof(struct attempt_file_content) + slots * sizeof(struct attempt_slot);
}

static size_t file_bytes(uint32_t slots)
{
    return slots_bytes(slots) + slots * sizeof(uint64_t);
}

static struct status map(struct attempt_file *f, int fd, uint32_t slots, size_t bytes,
                         const char *path, struct errmsg *msg)
{
    uint16_t *free_slots = mem_alloc(slots * sizeof *free_slots);
    if (free_slots == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "%s: out of memory", path);
    }
    void *at = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (at == MAP_FAILED) {
        mem_free(free_slots);
        return status_fail(msg, status_from_errno(errno), "map %s: %s", path, strerror(errno));
    }
    *f = (struct attempt_file){.file = at, .bytes = bytes, .free = free_slots};
    if (bytes == file_bytes(slots)) {
        f->terms = (uint64_t *)(void *)((uint8_t *)at + slots_bytes(slots));
    }
    return status_ok();
}

/* Lists the free slots, lowest last: it is taken first and stays warm. */
static void list_free(struct attempt_file *f)
{
    f->free_count = 0;
    for (uint32_t i = f->file->slots; i-- > 0;) {
        if (f->file->slot[i].token == 0) {
            f->free[f->free_count++] = (uint16_t)i;
        }
    }
}

struct status attempt_file_create(struct attempt_file *f, const char *path, uint32_t slots,
                                  struct errmsg *msg)
{
    CHECK(slots > 0);
    CHECK(slots <= ATTEMPT_FILE_SLOTS_MAX);
    AUTO_CLOSE int fd = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0) {
        return status_fail(msg, status_from_errno(errno), "open %s: %s", path, strerror(errno));
    }
    /* Reserved, not only sized: a page that the disk has no room for would be a SIGBUS later. */
    int error = posix_fallocate(fd, 0, (off_t)file_bytes(slots));
    if (error != 0) {
        return status_fail(msg, status_from_errno(error), "reserve %s: %s", path, strerror(error));
    }
    TRY(map(f, fd, slots, file_bytes(slots), path, msg));
    f->file->slots = slots;
    f->file->magic = ATTEMPT_FILE_MAGIC;
    list_free(f);
    return status_ok();
}

static bool is_sound(const struct attempt_file_content *file, uint32_t magic, uint32_t slots)
{
    if (file->magic != magic || file->slots != slots || file->ready > ATTEMPT_FILE_SLOTS_MAX) {
        return false;
    }
    for (uint32_t i = 0; i < slots; i++) {
        uint64_t token = file->slot[i].token;
        if (token != 0 && ((token & 0xffff) != i ||
                           token >> SLOT_BITS > (file->generation & UINT64_MAX >> SLOT_BITS))) {
            return false;
        }
    }
    return true;
}

struct status attempt_file_open(struct attempt_file *f, const char *path, struct errmsg *msg)
{
    AUTO_CLOSE int fd = open(path, O_RDWR | O_CLOEXEC);
    if (fd < 0) {
        return status_fail(msg, status_from_errno(errno), "open %s: %s", path, strerror(errno));
    }
    struct stat st;
    if (fstat(fd, &st) != 0) {
        return status_fail(msg, status_from_errno(errno), "stat %s: %s", path, strerror(errno));
    }
    uint32_t magic = 0;
    if (st.st_size < (off_t)slots_bytes(1) ||
        st.st_size > (off_t)file_bytes(ATTEMPT_FILE_SLOTS_MAX) ||
        pread(fd, &magic, sizeof magic, 0) != (ssize_t)sizeof magic ||
        (magic != ATTEMPT_FILE_MAGIC && magic != ATTEMPT_FILE_MAGIC_1)) {
        return status_fail(msg, STATUS_CORRUPT, "%s: not a table of attempts", path);
    }
    bool terms = magic == ATTEMPT_FILE_MAGIC;
    size_t of_slot = sizeof(struct attempt_slot) + (terms ? sizeof(uint64_t) : 0);
    uint32_t slots =
        (uint32_t)(((size_t)st.st_size - sizeof(struct attempt_file_content)) / of_slot);
    size_t bytes = terms ? file_bytes(slots) : slots_bytes(slots);
    struct attempt_file opened;
    if (slots == 0 || slots > ATTEMPT_FILE_SLOTS_MAX || bytes > (size_t)st.st_size) {
        return status_fail(msg, STATUS_CORRUPT, "%s: not a table of attempts", path);
    }
    TRY(map(&opened, fd, slots, bytes, path, msg));
    if (!is_sound(opened.file, magic, slots)) {
        attempt_file_close(&opened);
        return status_fail(msg, STATUS_CORRUPT, "%s: not a table of attempts", path);
    }
    *f = opened;
    list_free(f);
    return status_ok();
}

void attempt_file_close(struct attempt_file *f)
{
    if (f->file != nullptr) {
        (void)munmap(f->file, f->bytes);
    }
    mem_free(f->free);
    *f = (struct attempt_file){};
}

struct status attempt_file_put(struct attempt_file *f, struct id128 invocation, uint32_t attempt,
                               uint64_t durable_term, uint64_t due_unix_ms, uint64_t *token)
{
    if (f->free_count == 0) {
        return status_of(STATUS_LIMIT);
    }
    uint16_t index = f->free[--f->free_count];
    struct attempt_slot *s = &f->file->slot[index];
    CHECK(s->token == 0);
    uint64_t taken = ++f->file->generation << SLOT_BITS | index;
    s->invocation = invocation;
    s->attempt = attempt;
    s->sent = 0;
    s->flags = 0;
    s->due_unix_ms = due_unix_ms;
    if (f->terms != nullptr) {
        f->terms[index] = durable_term;
    }
    /* Last: an agent killed in between leaves a free slot, not half an attempt. */
    __atomic_store_n(&s->token, taken, __ATOMIC_RELEASE);
    *token = taken;
    return status_ok();
}

struct attempt_slot *attempt_file_find(const struct attempt_file *f, uint64_t token)
{
    uint64_t index = token & 0xffff;
    if (f->file == nullptr || token == 0 || index >= f->file->slots ||
        f->file->slot[index].token != token) {
        return nullptr;
    }
    return &f->file->slot[index];
}

uint64_t attempt_file_term(const struct attempt_file *f, uint64_t token)
{
    return attempt_file_find(f, token) == nullptr || f->terms == nullptr ? 0
                                                                         : f->terms[token & 0xffff];
}

uint64_t attempt_file_token(const struct attempt_file *f, struct id128 invocation, uint32_t attempt)
{
    for (uint32_t i = 0; f->file != nullptr && i < f->file->slots; i++) {
        const struct attempt_slot *s = &f->file->slot[i];
        if (s->token != 0 && s->attempt == attempt && id_compare(s->invocation, invocation) == 0) {
            return s->token;
        }
    }
    return 0;
}

void attempt_file_remove(struct attempt_file *f, uint64_t token)
{
    struct attempt_slot *s = attempt_file_find(f, token);
    if (s == nullptr) {
        return;
    }
    __atomic_store_n(&s->token, 0, __ATOMIC_RELEASE);
    f->free[f->free_count++] = (uint16_t)(token & 0xffff);
}

uint32_t attempt_file_slots(const struct attempt_file *f)
{
    return f->file == nullptr ? 0 : f->file->slots;
}

struct attempt_slot *attempt_file_at(const struct attempt_file *f, uint32_t index)
{
    CHECK(index < f->file->slots);
    struct attempt_slot *s = &f->file->slot[index];
    return s->token == 0 ? nullptr : s;
}

void attempt_file_set_startup(struct attempt_file *f, uint64_t startup_ms)
{
    f->file->startup_us = startup_ms * 1000;
}

uint64_t attempt_file_startup_ms(const struct attempt_file *f)
{
    return f->file == nullptr || f->file->ready != 0 ? 0 : f->file->startup_us / 1000;
}

void attempt_file_set_ready(struct attempt_file *f, uint32_t concurrency, uint64_t startup_us,
                            uint32_t version)
{
    f->file->version = version;
    f->file->startup_us = startup_us;
    __atomic_store_n(&f->file->ready, concurrency, __ATOMIC_RELEASE);
}

void attempt_file_set_features(struct attempt_file *f, uint8_t features)
{
    f->file->generation |= (uint64_t)features << FEATURES_SHIFT;
}

uint8_t attempt_file_features(const struct attempt_file *f)
{
    return f->file == nullptr ? 0 : (uint8_t)(f->file->generation >> FEATURES_SHIFT);
}

uint32_t attempt_file_version(const struct attempt_file *f)
{
    return f->file == nullptr ? 0 : f->file->version;
}

bool attempt_file_ready(const struct attempt_file *f, uint32_t *concurrency, uint64_t *startup_us)
{
    if (f->file == nullptr || f->file->ready == 0) {
        return false;
    }
    *concurrency = f->file->ready;
    *startup_us = f->file->startup_us;
    return true;
}
